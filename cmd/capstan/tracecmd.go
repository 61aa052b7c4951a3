package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/app/tracecheck"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

const (
	// traceEvery is how often a running trace is read out.
	traceEvery = 100 * time.Millisecond
	// traceBacklog is the size of a batch after which the next one is read at once.
	traceBacklog = 4096
)

// Exit statuses of trace --check.
const (
	traceIllegal   exitError = 1
	traceNoVerdict exitError = 2
)

func traceCmd() *cobra.Command {
	var w where
	var ino, check string
	var long time.Duration
	record := w.run(func(cmd *cobra.Command, names []string) error {
		out := &traceOutput{w: cmd.OutOrStdout()}
		if len(names) == 0 {
			found, missing, err := w.admin.Holders(cmd.Context(), w.num)
			if err != nil {
				return err
			}
			sayMissing(cmd, missing...)
			out.missing = errors.Join(missing...)
			for _, h := range found {
				names = append(names, h.Daemon)
			}
		}
		return out.end(traceAll(cmd, w.admin, names, ino, long, out))
	})
	cmd := &cobra.Command{Use: "trace [MDS]", Short: "Stream lock and cap events as JSON lines, or check them", Args: cobra.MaximumNArgs(1),
		Long: `Prints one JSON object per lock or cap event. See docs/reference/interfaces.md.

--check verifies a recorded trace against the lock tables and names the first illegal step. It
needs no cluster. Exit status: 0 legal, 1 illegal, 2 incomplete or unreadable.
` + pathHelp,
		RunE: func(cmd *cobra.Command, names []string) error {
			f := cmd.Flags()
			switch {
			case !f.Changed("check"):
				return record(cmd, names)
			case len(names) > 0 || slices.ContainsFunc([]string{"rank", "ino", "for"}, f.Changed):
				sayMissing(cmd, errors.New("--check reads one whole file: it takes no MDS, --rank, --ino or --for"))
				return traceNoVerdict
			}
			return checkTrace(cmd, check)
		}}
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	cmd.Flags().IntVar(&w.num, "rank", adminc.AllRanks, "trace only this metadata `rank`")
	cmd.Flags().Lookup("rank").DefValue = "0" // not shown
	cmd.Flags().StringVar(&ino, "ino", "", "trace only this `PATH|INO` and its entries")
	cmd.Flags().DurationVar(&long, "for", 10*time.Second, "how long to trace; 0 runs until Ctrl-C")
	cmd.Flags().StringVar(&check, "check", "", "verify the trace in this `file`; - is standard input")
	return cmd
}

func checkTrace(cmd *cobra.Command, path string) error {
	in := cmd.InOrStdin()
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			sayMissing(cmd, err)
			return traceNoVerdict
		}
		defer func() { _ = f.Close() }() // it is only read
		in = f
	}
	sum, err := tracecheck.Check(in)
	if _, illegal := errors.AsType[*tracecheck.Illegal](err); illegal {
		_, _ = printable.Fprintf(cmd.OutOrStdout(), "%v\n", err) // the exit status gives the verdict too
		return traceIllegal
	}
	if err != nil {
		if sum.Events > 0 {
			err = fmt.Errorf("%w (no illegal step in the %d events read)", err, sum.Events)
		}
		sayMissing(cmd, fmt.Errorf("%s: %w", path, err))
		return traceNoVerdict
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "ok: %d events, with %d lock transitions and %d cap messages\n", sum.Events, sum.Moves, sum.Caps)
	return err
}

type traceBatch struct {
	Events  []json.RawMessage
	Dropped uint64
	On      bool
	Version int
}

// traceOutput merges the traces of several daemons, between begin lines and one end line.
type traceOutput struct {
	w       io.Writer
	missing error // ranks that no daemon holds

	mu      sync.Mutex
	begun   bool
	events  int
	dropped uint64
}

func (o *traceOutput) begin(daemon string, version int) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.begun = true
	return json.NewEncoder(o.w).Encode(tracecheck.Begin{Kind: "begin", Version: version, Daemon: daemon})
}

// add prints a batch, with so many events lost since the daemon's previous one.
func (o *traceOutput) add(daemon string, events []json.RawMessage, dropped uint64) error {
	name, err := json.Marshal(daemon)
	if err != nil {
		return err
	}
	var lines []byte
	for _, e := range events {
		lines = fmt.Appendf(lines, "%s,\"daemon\":%s}\n", bytes.TrimSuffix(e, []byte("}")), name)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events += len(events)
	o.dropped += dropped
	_, err = o.w.Write(lines)
	return err
}

// end prints the end line of a trace that has begun. It returns the error that the trace ended with.
func (o *traceOutput) end(err error) error {
	if !o.begun {
		return err
	}
	end := tracecheck.End{Kind: "end", Events: o.events, Dropped: o.dropped}
	if why := errors.Join(o.missing, err); why != nil {
		end.Error = why.Error()
	}
	return errors.Join(err, json.NewEncoder(o.w).Encode(end))
}

// traceAll traces the named daemons at once. With an inode, those that do not have it are left out.
func traceAll(cmd *cobra.Command, c *adminc.Client, names []string, ino string, long time.Duration, out *traceOutput) (err error) {
	if ino != "" {
		if ino, err = (inspect.Paths{}).InodeNumber(cmd.Context(), c, ino); err != nil {
			return err
		}
	}
	refused, failed := make([]error, len(names)), make([]error, len(names))
	adminc.Each(names, func(i int, name string) {
		var on json.RawMessage
		if on, refused[i] = c.Call(cmd.Context(), name, "trace-on", ino); refused[i] == nil {
			failed[i] = trace(cmd, c, name, on, long, out)
		}
	})
	if ino == "" || !slices.Contains(refused, nil) {
		failed = append(failed, refused...)
	}
	return errors.Join(failed...)
}

// trace prints the events of a daemon that has answered trace-on, and switches its trace off.
func trace(cmd *cobra.Command, c *adminc.Client, name string, on json.RawMessage, long time.Duration, out *traceOutput) error {
	var last traceBatch
	if err := json.Unmarshal(on, &last); err != nil {
		return err
	}
	if err := out.begin(name, last.Version); err != nil {
		return err
	}
	read := func(what string) error {
		// Not the command's context: at Ctrl-C the trace must still be switched off.
		v, err := c.Call(context.WithoutCancel(cmd.Context()), name, what)
		if err != nil {
			return err
		}
		dropped := last.Dropped
		if err := json.Unmarshal(v, &last); err != nil {
			return err
		}
		if !last.On {
			return errors.New("the trace was switched off by somebody else, or the rank moved")
		}
		return out.add(name, last.Events, max(last.Dropped, dropped)-dropped)
	}
	ctx := cmd.Context()
	if long > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, long)
		defer cancel()
	}
	for ctx.Err() == nil {
		if len(last.Events) < traceBacklog {
			select {
			case <-time.After(traceEvery):
			case <-ctx.Done():
			}
		}
		if err := read("trace-read"); err != nil {
			return err
		}
	}
	err := read("trace-off")
	if last.Dropped > 0 {
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "%d events were dropped\n", last.Dropped) // stderr is the only place for errors
	}
	return err
}
