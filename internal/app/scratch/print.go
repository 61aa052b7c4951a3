package scratch

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

const (
	progressInterval = 2 * time.Second
	connectTimeout   = 30 * time.Second
	closeTimeout     = time.Minute
)

// Summary is the last line of the output.
type Summary struct {
	Totals
	CutOff  time.Time `json:"cut_off"`
	Applied bool      `json:"applied"`
	Seconds float64   `json:"seconds"`

	Owners   []*OwnerTotals `json:"owners,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	List     string         `json:"list,omitempty"` // of a recorded purge, in the file system
}

func (s Summary) String() string {
	action := fmt.Sprint("would delete ", s.Unused)
	if s.Applied {
		action = fmt.Sprint("deleted ", s.Deleted)
	}
	excluded := ""
	if s.Excluded > 0 {
		excluded = fmt.Sprint(", excluded ", s.Excluded)
	}
	emptyDirs := ""
	if s.EmptyDirs > 0 {
		emptyDirs = fmt.Sprintf(", and %d of those directories", s.EmptyDirs)
	}
	return fmt.Sprintf("%s of %d files (%s) in %d directories%s, skipped %d%s, in %.1f s",
		action, s.Files, report.Size(s.Bytes), s.Dirs, emptyDirs, s.Skipped, excluded, s.Seconds)
}

// Printer runs a purge or a migration for the command line.
type Printer struct {
	Out      io.Writer    // the files and the summary
	Progress func(...any) // progress and errors
	JSON     bool
	Quiet    bool        // only the summary
	On       time.Time   // list what a purge at this time would delete; zero: now
	Lists    *OwnerLists // may be nil

	Record      string      // the name under which a purge leaves its list and its notice; may be empty
	Announced   *Exemptions // those that the notice gives for the next run; nil: those of this run
	Spill       io.Writer   // gets the lines of that list that cannot be stored
	MayBeMonths bool        // the age was given as a few minutes

	mu      sync.Mutex
	out     *bufio.Writer
	deleted *purgelog.Deleted // nil without Record
	listed  func(File) File   // gives a file its full path, for that list
}

// Run connects and purges what has been unused for age, by the cluster's time. It prints the summary
// even if the purge is stopped.
func (pr *Printer) Run(ctx context.Context, env *connect.Env, p *Purge, tree Tree, age time.Duration) error {
	session, now, err := pr.connect(ctx, env, "purge", true)
	if err != nil {
		return err
	}
	if pr.On.After(now) {
		now = pr.On
	}
	p.Since = now.Add(-age)
	pr.sayCutOff(p.Since)
	p.OnFile = pr.file
	p.OnError = pr.failure
	start := time.Now()
	summary := func() Summary {
		return Summary{Totals: p.Totals(), CutOff: p.Since.UTC(), Applied: p.Apply, Seconds: time.Since(start).Seconds()}
	}
	if p.Apply && pr.Record != "" {
		pr.deleted = purgelog.NewDeleted(session, pr.Record, now, pr.Spill)
		pr.listed = func(f File) File {
			if below, inTree := strings.CutPrefix(f.Path, strings.TrimRight(tree.Path, "/")+"/"); inTree && p.Exclude.top != "" {
				f.Path = strings.TrimRight(p.Exclude.top, "/") + "/" + below
			}
			return f
		}
	}
	run := func() error {
		var refusal error
		if pr.MayBeMonths {
			refusal = p.checkMinutes(ctx, session, tree, age)
		}
		if refusal == nil {
			refusal = p.Exclude.settleDoubts(ctx, session, tree, p.Jobs, p.IncludeVolumes)
		}
		if refusal != nil && p.Apply {
			return refusal
		}
		misspelt, err := p.allowForMisspelling(ctx, session, tree)
		if err != nil {
			return err
		}
		err = p.Run(ctx, session, tree)
		p.warn(misspelt...)
		if refusal != nil && err == nil {
			p.warn(fmt.Sprintf("with --apply this purge would be refused: %v", refusal))
		}
		return errors.Join(err, pr.leaveEvidence(ctx, session, p, age))
	}
	err = pr.watch(ctx, session, run, func() string { return summary().String() })
	s := summary()
	if pr.deleted != nil {
		s.List = pr.deleted.Path()
	}
	s.Warnings = p.warnings
	pr.sayWarnings(s.Warnings)
	return pr.end(s, err)
}

// connect opens a session, and on request asks for the cluster's time.
func (pr *Printer) connect(ctx context.Context, env *connect.Env, name string, needsTime bool) (s *vfs.Session, now time.Time, err error) {
	pr.out = bufio.NewWriter(pr.Out)
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if s, err = vfs.Connect(ctx, env, name, ""); err != nil || !needsTime {
		return s, now, err
	}
	if now, err = s.ClusterTime(ctx); err != nil {
		return nil, now, errors.Join(err, s.Close(ctx))
	}
	return s, now, nil
}

// watch shows the progress of run, and then closes the session.
func (pr *Printer) watch(ctx context.Context, session *vfs.Session, run func() error, summary func() string) error {
	done := make(chan error)
	go func() {
		err := run()
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		done <- errors.Join(err, session.Close(closing))
	}()
	for tick := time.Tick(progressInterval); ; {
		select {
		case <-tick:
			pr.saveDeleted()
			pr.progress("so far: " + summary())
		case err := <-done:
			return err
		}
	}
}

func (pr *Printer) sayCutOff(since time.Time) {
	pr.Progress(fmt.Sprintf("cut-off: last used before %s, by the cluster's clock", since.Local().Format(time.DateTime+" MST")))
}

func (pr *Printer) sayWarnings(warnings []string) {
	for _, warning := range warnings {
		pr.progress("warning: " + warning)
	}
}

func (pr *Printer) failure(err error) { pr.progress(printable.Escape(err.Error())) }

func (pr *Printer) file(f File) (err error) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.deleted != nil && f.Outcome == Deleted {
		if err := pr.deleted.Add(textLine(pr.listed(f))); err != nil {
			return err
		}
	}
	if pr.Quiet && pr.Lists == nil {
		return nil
	}
	line, err := pr.line(f)
	if err == nil && !pr.Quiet {
		_, err = pr.out.Write(line)
	}
	// A file that is open today may be closed by the day of the purge.
	atRisk := f.Outcome == Unused || f.Outcome == Deleted || f.Outcome == Open && !pr.On.IsZero()
	if err == nil && pr.Lists != nil && atRisk && !strings.HasSuffix(f.Path, "/") {
		err = pr.Lists.add(f, line)
	}
	return err
}

func (pr *Printer) line(f File) ([]byte, error) {
	if !pr.JSON {
		return textLine(f), nil
	}
	f.Path = printable.Escape(f.Path)
	text, err := json.Marshal(f)
	return append(text, '\n'), err
}

func textLine(f File) []byte {
	return fmt.Appendf(nil, "%-9s  %s  %6d  %10s  %s\n",
		f.Outcome, f.LastUse.Local().Format(time.DateOnly), f.UID, report.Size(f.Size), printable.Escape(f.Path))
}

func (pr *Printer) progress(line string) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.out.Flush() == nil { // else the next write returns the error
		pr.Progress(line)
	}
}

func (pr *Printer) end(s Summary, stopped error) (err error) {
	if pr.Lists != nil {
		stopped, s.Owners = errors.Join(stopped, pr.Lists.flush()), pr.Lists.totals()
	}
	switch {
	case stopped != nil && s.Dirs == 0:
		return stopped
	case pr.JSON:
		err = json.NewEncoder(pr.out).Encode(s)
	default:
		var b strings.Builder
		for _, o := range s.Owners {
			printable.Writef(&b, "%s: %d files (%s), listed in %s\n", o.User, o.Files, report.Size(o.Bytes), o.List)
		}
		if s.List != "" {
			printable.Writef(&b, "the deleted files are listed in %s\n", s.List)
		}
		_, err = fmt.Fprintln(pr.out, b.String()+s.String())
	}
	if err == nil {
		err = pr.out.Flush()
	}
	switch {
	case stopped != nil:
		return stopped
	case err == nil && s.Errors > 0:
		return fmt.Errorf("%d files or directories could not be purged", s.Errors)
	}
	return err
}
