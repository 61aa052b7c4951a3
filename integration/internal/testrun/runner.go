package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
	"github.com/capstan-fs/capstan/integration/leash"
)

// runner executes a plan and reports the results.
type runner struct {
	commands commands
	capacity capacity
	out      io.Writer
	deadline time.Time                // for optional rows; zero if there is none
	sample   time.Duration            // period at which the activity of processes is read
	measured func(testplan.Row) error // if not nil, receives the times of each row that passed
	rerun    bool
	verbose  bool
}

// live reports whether output is shown as it comes, rather than when its row ends.
func (r runner) live() bool { return r.verbose && r.capacity.most == 1 }

// runAll returns the number of rows that failed.
func (r runner) runAll(plan testplan.Plan) int {
	start := time.Now()
	results, dropped := r.runQueue(newQueue(plan, r.capacity))
	var notes, failures []string
	skipped := 0
	for _, res := range results {
		if r.rerun && res.onlyTimedOut() && !res.idle {
			notes = append(notes, fmt.Sprintf("repeated after a time-out: %v; %s", res.Key, res.dumps()))
			res = r.runOne(res.Row)
			r.report(res)
		}
		if res.err != nil {
			failures = append(failures, res.firstMessages()+res.summary()+"repeat with: "+r.commands.repeat(res.Key))
		} else if res.skipped() {
			skipped++
		}
		notes = append(notes, res.skips()...)
	}
	if len(dropped) > 0 {
		notes = append(notes, fmt.Sprintf("left out %d rotating rows for lack of time", len(dropped)))
	}
	for _, note := range append(notes, failures...) {
		r.print(note + "\n")
	}
	r.print(fmt.Sprintf("%d rows in %v\n%d passed, %d failed, %d skipped\n", len(results),
		time.Since(start).Round(time.Second), len(results)-len(failures)-skipped, len(failures), skipped))
	return len(failures)
}

func (r runner) runQueue(q *queue) (results []result, dropped testplan.Table) {
	ended := make(chan result)
	tick := time.NewTicker(r.sample)
	defer tick.Stop()
	var cores idleMeter
	spareCPU := false
	for {
		if !r.deadline.IsZero() {
			dropped = append(dropped, q.dropLate(time.Until(r.deadline))...)
		}
		for _, row := range q.start(spareCPU) {
			go func() { ended <- r.runOne(row) }()
		}
		if q.done() {
			return results, dropped
		}
		select {
		case res := <-ended:
			spareCPU = false
			q.finish(res.Key)
			r.report(res)
			results = append(results, res)
		case <-tick.C:
			spareCPU = cores.hadSpareTime()
		}
	}
}

func (r runner) runOne(row testplan.Row) result {
	output := &transcript{timedOut: make(chan struct{})}
	var w io.Writer = output
	if r.live() {
		w = io.MultiWriter(output, r.out)
	}
	cmd := supervised(r.commands.of(row.Key), w)
	start := time.Now()
	if err := cmd.Start(); err != nil {
		return result{Row: row, err: err}
	}
	ended := make(chan struct{})
	wasIdle := make(chan bool)
	go func() { wasIdle <- idleBefore(cmd.Process.Pid, r.sample, output.timedOut, ended) }()
	err := cmd.Wait()
	close(ended)
	row.Wall = max(time.Since(start), 100*time.Millisecond) // in the table, 0.0 means not measured
	row.Estimated = false
	row.CPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return result{Row: row, output: output.text.String(), err: err, idle: <-wasIdle}
}

func (r runner) report(res result) {
	if !r.live() && (r.verbose || res.err != nil) {
		r.print(res.output)
	}
	r.print(res.summary())
	if res.err != nil || r.measured == nil {
		return
	}
	if err := r.measured(res.Row); err != nil {
		r.print(fmt.Sprintf("its time is not kept: %v\n", err))
	}
}

func (r runner) print(text string) {
	if _, err := io.WriteString(r.out, text); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
}

// transcript keeps the output of a row, and closes timedOut at the first time-out in it.
type transcript struct {
	text     bytes.Buffer
	timedOut chan struct{}
	seen     bool
}

func (t *transcript) Write(p []byte) (int, error) {
	from := max(0, t.text.Len()-len(leash.TimeoutMark))
	t.text.Write(p)
	if !t.seen && bytes.Contains(t.text.Bytes()[from:], []byte(leash.TimeoutMark)) {
		t.seen = true
		close(t.timedOut)
	}
	return len(p), nil
}
