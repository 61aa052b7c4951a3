package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
)

// runner executes jobs and reports the results.
type runner struct {
	commands commands
	capacity capacity
	out      io.Writer
	over     func() bool   // if not nil, says that no further job may start
	sample   time.Duration // period at which the activity of processes is read
	skips    []string      // if not nil, the only tests that may be skipped
	verbose  bool
}

// live reports whether output is shown as it comes, rather than when its job ends.
func (r runner) live() bool { return r.verbose && r.capacity.most == 1 }

// summarize prints the skips and failures once more, and returns the number of jobs that failed.
func (r runner) summarize(results []result) int {
	var notes, failures []string
	skipped := 0
	for _, res := range results {
		if res.err != nil {
			failures = append(failures, res.firstMessages()+res.summary()+"repeat with: "+res.repeat)
		} else if res.skipped() {
			skipped++
		}
		notes = append(notes, res.skips()...)
	}
	for _, note := range append(notes, failures...) {
		r.print(note + "\n")
	}
	r.print(fmt.Sprintf("%d passed, %d failed, %d skipped\n", len(results)-len(failures)-skipped, len(failures), skipped))
	return len(failures)
}

// run runs each job once, whether or not others fail. It returns those too that were not started in time.
func (r runner) run(jobs []job) (results []result, dropped []job) {
	q := newQueue(jobs, r.capacity)
	ended := make(chan result)
	tick := time.NewTicker(r.sample)
	defer tick.Stop()
	var cores idleMeter
	spareCPU := false
	for {
		if r.over != nil && r.over() {
			dropped = append(dropped, q.drop()...)
		}
		for _, j := range q.start(spareCPU) {
			go func() { ended <- r.runOne(j) }()
		}
		if q.done() {
			return results, dropped
		}
		select {
		case res := <-ended:
			spareCPU = false
			q.finish(res.job)
			r.report(res)
			results = append(results, res)
		case <-tick.C:
			spareCPU = cores.hadSpareTime()
		}
	}
}

func (r runner) runOne(j job) result {
	output := &transcript{timedOut: make(chan struct{})}
	var w io.Writer = output
	if r.live() {
		w = io.MultiWriter(output, r.out)
	}
	cmd := supervised(r.commands.of(j), w)
	start := time.Now()
	if err := cmd.Start(); err != nil {
		return result{job: j, repeat: r.commands.repeat(j), err: err}
	}
	ended := make(chan struct{})
	wasIdle := make(chan bool)
	go func() { wasIdle <- idleBefore(cmd.Process.Pid, r.sample, output.timedOut, ended) }()
	err := cmd.Wait()
	close(ended)
	res := result{job: j, repeat: r.commands.repeat(j), output: output.text.String(), err: err, idle: <-wasIdle,
		wall: time.Since(start), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	if err == nil && r.skips != nil {
		res.err = res.checkSkips(r.skips)
	}
	return res
}

func (r runner) report(res result) {
	if !r.live() && (r.verbose || res.err != nil) {
		r.print(res.output)
	}
	r.print(res.summary())
}

func (r runner) print(text string) {
	if _, err := io.WriteString(r.out, text); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
}

// transcript keeps the output of a job, and closes timedOut at the first time-out in it.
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
