package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/adminc"
	"github.com/capstan-fs/capstan/internal/cluster/inspect"
)

// traceEvery is how often a running trace is read out.
const traceEvery = 100 * time.Millisecond

func traceCmd() *cobra.Command {
	var w where
	var ino string
	var long time.Duration
	cmd := &cobra.Command{Use: "trace [MDS]", Short: "Stream lock and cap events as JSON lines", Args: cobra.MaximumNArgs(1),
		Long: `Prints one JSON object per lock or cap event. See docs/reference/diagnostics.md.
` + pathHelp,
		RunE: w.run(func(cmd *cobra.Command, names []string) error {
			if len(names) == 0 {
				found, missing, err := w.admin.Holders(cmd.Context(), w.num)
				if err != nil {
					return err
				}
				sayMissing(cmd, missing...)
				for _, h := range found {
					names = append(names, h.Daemon)
				}
			}
			return traceAll(cmd, w.admin, names, ino, long)
		})}
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	cmd.Flags().IntVar(&w.num, "rank", adminc.AllRanks, "trace only this metadata `rank`")
	cmd.Flags().Lookup("rank").DefValue = "0" // not shown
	cmd.Flags().StringVar(&ino, "ino", "", "trace only this `PATH|INO` and its entries")
	cmd.Flags().DurationVar(&long, "for", 10*time.Second, "how long to trace; 0 runs until Ctrl-C")
	return cmd
}

type traceBatch struct {
	Events  []json.RawMessage
	Dropped uint64
	On      bool
}

// traceAll traces the named daemons at once. With an inode, those that do not have it are left out.
func traceAll(cmd *cobra.Command, c *adminc.Client, names []string, ino string, long time.Duration) (err error) {
	if ino != "" {
		if ino, err = inspect.InodeNumber(cmd.Context(), c, ino); err != nil {
			return err
		}
	}
	var output sync.Mutex
	refused, failed := make([]error, len(names)), make([]error, len(names))
	adminc.Each(names, func(i int, name string) {
		if _, refused[i] = c.Call(cmd.Context(), name, "trace-on", ino); refused[i] == nil {
			failed[i] = trace(cmd, c, name, long, &output)
		}
	})
	if ino == "" || !slices.Contains(refused, nil) {
		failed = append(failed, refused...)
	}
	return errors.Join(failed...)
}

// trace prints the events of a daemon whose trace is on, and switches it off.
func trace(cmd *cobra.Command, c *adminc.Client, name string, long time.Duration, output *sync.Mutex) error {
	ask := func(what string) (b traceBatch, err error) {
		// Not the command's context: at Ctrl-C the trace must still be switched off.
		v, err := c.Call(context.WithoutCancel(cmd.Context()), name, what)
		if err == nil {
			err = json.Unmarshal(v, &b)
		}
		return b, err
	}
	daemon, err := json.Marshal(name)
	if err != nil {
		return err
	}
	print := func(b traceBatch) {
		output.Lock()
		defer output.Unlock()
		for _, e := range b.Events {
			fmt.Fprintf(cmd.OutOrStdout(), "%s,\"daemon\":%s}\n", bytes.TrimSuffix(e, []byte("}")), daemon)
		}
	}
	ctx := cmd.Context()
	if long > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, long)
		defer cancel()
	}
	t := time.NewTicker(traceEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			b, err := ask("trace-read")
			if err != nil {
				return err
			}
			print(b)
			if !b.On {
				return errors.New("the trace was switched off by somebody else, or the rank moved")
			}
			continue
		case <-ctx.Done():
		}
		break
	}
	b, err := ask("trace-off")
	print(b)
	if b.Dropped > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%d events were dropped\n", b.Dropped)
	}
	return err
}
