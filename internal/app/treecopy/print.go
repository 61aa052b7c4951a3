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
	"github.com/capstan-fs/capstan/internal/base/printable"
)

const progressInterval = 2 * time.Second

// Summary is the last line of the output.
type Summary struct {
	Totals
	Complete bool    `json:"complete"`
	Seconds  float64 `json:"seconds"`
}

func (s Summary) String() string {
	text := fmt.Sprintf("copied %d files (%s) in %d directories", s.Files, report.Size(s.Bytes), s.Dirs)
	for _, part := range []struct {
		count uint64
		what  string
	}{
		{s.Links, "hard links"}, {s.Unchanged, "unchanged"}, {s.OwnersNotKept, "owners not kept"},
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
}

// Run prints the summary even if the copy is stopped.
func (p Printer) Run(ctx context.Context, c *Copy) error {
	start, tick, failed, done := time.Now(), time.Tick(progressInterval), make(chan failure), make(chan error)
	c.OnFailure = func(path string, err error) {
		failed <- failure{printable.Escape(filepath.Join(c.Source, path)), printable.Escape(oneLine(err))}
	}
	go func() { done <- c.Run(ctx) }()
	var outErr error
	for {
		select {
		case <-tick:
			if !p.Quiet {
				p.Progress("so far:", Summary{Totals: c.Totals(), Seconds: time.Since(start).Seconds()})
			}
		case f := <-failed:
			if !p.JSON {
				p.Progress(f.Path + ": " + f.Error)
			} else if outErr == nil {
				outErr = json.NewEncoder(p.Out).Encode(f)
			}
		case err := <-done:
			return errors.Join(err, outErr, p.summarize(Summary{c.Totals(), err == nil, time.Since(start).Seconds()}))
		}
	}
}

func (p Printer) summarize(s Summary) (err error) {
	switch {
	case s.Dirs == 0: // it has not begun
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
