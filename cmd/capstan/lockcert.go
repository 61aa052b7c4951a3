package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/base/printable"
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
	var files lockcertFiles
	cmd := &cobra.Command{
		Use:   "lockcert [HOST:]DIR…",
		Short: "Test any file system's locking and coherence",
		Long: `Tests locks, names, listings, attributes and data through one or more mounts of any file
system. Works in a temporary lockcert-* directory. See docs/guides/conformance.md.

HOST:/DIR is a mount on another machine, which needs this version of capstan. --launch starts it
there: a shell command in which {host} stands for the host, such as 'kubectl exec -i {host} --'.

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
			status, err := runLockcert(c.Context(), cfg, out, tap, json, files)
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
	f.StringVar(&cfg.Cut, "cut", "", "shell `command` that cuts the second mount's host off, for outage/*")
	f.StringVar(&cfg.Heal, "heal", "", "shell `command` that undoes --cut")
	f.DurationVar(&cfg.OutageLimit, "outage-limit", lockcert.DefaultOutageLimit, "longest wait for the locks of that host")
	f.StringVar(&cfg.Launch, "launch", lockcert.DefaultLaunch, "shell `command` that runs its arguments on {host}")
	f.StringVar(&cfg.RemoteBinary, "remote-binary", lockcert.DefaultRemoteBinary, "the capstan `file` on other hosts")
	f.DurationVar(&cfg.HostTimeout, "host-timeout", time.Minute, "time after which a silent host or worker ends the run")
	f.StringVar(&files.junit, "junit", "", "also write JUnit XML to this `file`")
	f.StringVar(&files.html, "html", "", "also write an HTML report with timelines to this `file`")
	f.BoolVar(&listOnly, "list", false, "list the checks without running them")
	f.BoolVar(&tap, "tap", false, "print TAP")
	f.BoolVar(&json, "json", false, "print JSON, including counterexamples")
	f.BoolVarP(&quiet, "quiet", "q", false, "do not print progress")
	return cmd
}

// lockcertFiles are the paths of the reports that are asked for.
type lockcertFiles struct{ junit, html string }

func (f lockcertFiles) write(rep *lockcert.Report) error {
	if f.junit != "" && filepath.Clean(f.junit) == filepath.Clean(f.html) {
		return errors.New("--junit and --html name the same file")
	}
	return errors.Join(writeReport(f.junit, rep.WriteJUnit), writeReport(f.html, rep.WriteHTML))
}

// regular leaves out devices and pipes, which cannot be written twice.
func (f lockcertFiles) regular() lockcertFiles {
	for _, path := range []*string{&f.junit, &f.html} {
		if info, err := os.Stat(*path); err == nil && !info.Mode().IsRegular() && !info.IsDir() {
			*path = ""
		}
	}
	return f
}

func writeReport(path string, write func(io.Writer) error) error {
	if path == "" {
		return nil
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

func runLockcert(ctx context.Context, cfg lockcert.Config, out io.Writer, tap, json bool, files lockcertFiles) (int, error) {
	// A path that cannot be written is found now, and a run that is killed leaves no older verdict.
	unfinished := &lockcert.Report{Dirs: cfg.Dirs, Seed: cfg.Seed, Began: time.Now(), Error: "the run has not finished"}
	if err := files.regular().write(unfinished); err != nil {
		return lockcertBroken, err
	}
	rep, err := lockcert.Run(ctx, cfg)
	if err != nil {
		unfinished.Error = err.Error()
		return lockcertBroken, errors.Join(err, files.write(cmp.Or(rep, unfinished)))
	}
	write := rep.WriteMatrix
	switch {
	case tap:
		write = rep.WriteTAP
	case json:
		write = rep.WriteJSON
	}
	if err := errors.Join(write(out), files.write(rep)); err != nil {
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
		fmt.Fprintf(os.Stderr, "capstan: lockcert: %s\n", printable.Message(err.Error(), os.Args))
	}
	os.Exit(status)
}

// lockcertWorkerCmd is how the kit starts its workers.
func lockcertWorkerCmd() *cobra.Command {
	return &cobra.Command{Use: lockcert.Verb, Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return lockcert.Worker(args[0]) }}
}
