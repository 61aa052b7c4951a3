package treecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

const progressInterval = 2 * time.Second

// Summary is the last line of the output.
type Summary struct {
	Totals
	Complete bool    `json:"complete"`
	DryRun   bool    `json:"dry_run,omitempty"`
	Seconds  float64 `json:"seconds"`
}

func (s Summary) String() string {
	verb := "copied"
	if s.DryRun {
		verb = "would copy"
	}
	text := fmt.Sprintf("%s %d files (%s) in %d directories", verb, s.Files, report.Size(s.Bytes), s.Dirs)
	for _, part := range []struct {
		count uint64
		what  string
	}{
		{s.Links, "hard links"}, {s.Unchanged, "unchanged"}, {s.Removed, "removed"}, {s.OwnersNotKept, "owners not kept"},
		{s.Verified, "verified"}, {s.Failures, "failed"},
	} {
		if part.count > 0 {
			text += fmt.Sprintf(", %d %s", part.count, part.what)
		}
	}
	return text + fmt.Sprintf(", in %.1f s", s.Seconds)
}

type failure struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// Printer runs a copy for the command line.
type Printer struct {
	Out      io.Writer    // the summary, and with JSON the failures
	Progress func(...any) // progress, and otherwise the failures
	JSON     bool
	Quiet    bool // no progress
	DryRun   bool // it prints the changes instead of making them
}

// Run prints the summary even if the copy is stopped.
func (p Printer) Run(ctx context.Context, c *Copy) error {
	start, tick, failed, done := time.Now(), time.Tick(progressInterval), make(chan failure), make(chan error)
	c.OnFailure = func(path string, err error) {
		failed <- failure{printable.Escape(filepath.Join(c.Source, path)), printable.Escape(oneLine(err))}
	}
	changes := make(chan snapdiff.Change)
	if p.DryRun {
		c.DryRun = func(change snapdiff.Change) { changes <- change }
	}
	go func() { done <- c.Run(ctx) }()
	var outErr error
	for {
		select {
		case <-tick:
			if totals := c.Totals(); !p.Quiet && totals != (Totals{}) {
				p.Progress("so far:", Summary{Totals: totals, DryRun: p.DryRun, Seconds: time.Since(start).Seconds()})
			}
		case change := <-changes:
			if outErr == nil {
				outErr = p.printChange(change)
			}
		case f := <-failed:
			if !p.JSON {
				p.Progress(f.Path + ": " + f.Error)
			} else if outErr == nil {
				outErr = json.NewEncoder(p.Out).Encode(f)
			}
		case err := <-done:
			if c.Totals().SettingsHidden {
				err = errors.Join(err, ErrSettingsLeftOut)
			}
			return errors.Join(err, outErr, p.summarize(Summary{c.Totals(), err == nil, p.DryRun, time.Since(start).Seconds()}))
		}
	}
}

func (p Printer) printChange(c snapdiff.Change) error {
	if p.JSON {
		c.Path = printable.Escape(c.Path)
		return json.NewEncoder(p.Out).Encode(c)
	}
	_, err := fmt.Fprintln(p.Out, c)
	return err
}

func (p Printer) summarize(s Summary) (err error) {
	switch {
	case s.Totals == Totals{} && !s.Complete: // it has not begun
	case p.JSON:
		err = json.NewEncoder(p.Out).Encode(s)
	case s.Complete:
		_, err = fmt.Fprintln(p.Out, s)
	default:
		_, err = fmt.Fprintln(p.Out, "incomplete:", s)
	}
	return err
}

// oneLine separates joined errors by semicolons. Their messages hold no line breaks of their own,
// because names are escaped before they get there.
func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
