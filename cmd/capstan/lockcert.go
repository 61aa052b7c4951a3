package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/lockcert"
)

// Exit statuses of lockcert, which scripts rely on.
const (
	lockcertDiffers = 1
	lockcertBroken  = 2
)

func lockcertCmd() *cobra.Command {
	var cfg lockcert.Config
	var tap, json, listOnly, quiet bool
	cmd := &cobra.Command{
		Use:   "lockcert DIR [DIR…]",
		Short: "Test any file system's locking and coherence",
		Long: `Tests locks, names, listings, attributes and data through one or more mounts of any file
system. Works in a temporary lockcert-* directory. See docs/guides/conformance.md.

Exit status: 0 conformant, 1 not conformant, 2 could not run.`,
		RunE: func(c *cobra.Command, args []string) error {
			out := c.OutOrStdout()
			if listOnly {
				checks, err := lockcert.Select(cfg.Only)
				if err != nil {
					lockcertExit(lockcertBroken, err)
				}
				return lockcert.WriteList(out, checks)
			}
			if len(args) == 0 {
				lockcertExit(lockcertBroken, fmt.Errorf("lockcert needs a directory, better two: mounts of one file system"))
			}
			cfg.Dirs = args
			if !quiet {
				cfg.Progress = os.Stderr
			}
			status, err := runLockcert(c.Context(), cfg, out, tap, json)
			if status != 0 {
				lockcertExit(status, err)
			}
			return err
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { lockcertExit(lockcertBroken, err); return err })
	f := cmd.Flags()
	f.Uint64Var(&cfg.Seed, "seed", 0, "random seed of a run to repeat")
	f.Float64Var(&cfg.Minutes, "minutes", 0, "repeat the races with new seeds for this long")
	f.DurationVar(&cfg.Slice, "slice", 700*time.Millisecond, "length of each race")
	f.DurationVar(&cfg.Patience, "patience", 0, "timeout of one call (default 10s, 2.5s after three timeouts)")
	f.DurationVar(&cfg.Grace, "grace", 40*time.Millisecond, "time after which a lock call counts as blocked")
	f.StringSliceVar(&cfg.Only, "only", nil, "check names or `patterns`; a leading ! excludes")
	f.StringVar(&cfg.Disturb, "disturb", "", "shell `command` that restarts the server, for */failover")
	f.BoolVar(&listOnly, "list", false, "list the checks without running them")
	f.BoolVar(&tap, "tap", false, "print TAP")
	f.BoolVar(&json, "json", false, "print JSON, including counterexamples")
	f.BoolVarP(&quiet, "quiet", "q", false, "do not print progress")
	return cmd
}

func runLockcert(ctx context.Context, cfg lockcert.Config, out io.Writer, tap, json bool) (int, error) {
	rep, err := lockcert.Run(ctx, cfg)
	if err != nil {
		return lockcertBroken, err
	}
	write := rep.WriteMatrix
	switch {
	case tap:
		write = rep.WriteTAP
	case json:
		write = rep.WriteJSON
	}
	if err := write(out); err != nil {
		return lockcertBroken, err
	}
	if !rep.Conformant() {
		return lockcertDiffers, nil
	}
	return 0, nil
}

// lockcertExit ends the program with a status of its own, which RunE's error cannot carry.
func lockcertExit(status int, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "capstan: lockcert: %v\n", err)
	}
	os.Exit(status)
}

// lockcertWorkerCmd is how the kit starts its workers.
func lockcertWorkerCmd() *cobra.Command {
	return &cobra.Command{Use: lockcert.Verb, Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return lockcert.Worker(args[0]) }}
}
