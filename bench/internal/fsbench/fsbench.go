// Package fsbench measures any mounted file system through system calls. Given two mounts, it also
// counts coherence violations. Compare runs it on each peer.
//
//	bench fsbench -a DIR [-b DIR] [flags]          run the workloads, printing a line of JSON for each
//	bench fsbench table NAME=FILE NAME=FILE ...    compare the medians of such lines, as Markdown
package fsbench

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type config struct {
	dirA, dirB    string
	workers       int
	count         int
	bigMiB        int
	limit         time.Duration
	coldCommand   string
	cpuFile       string
	trees         string
	only          string
	settleCommand string
	kernelThreads bool
	pythonDir     string
	pidFile       string
	drainCommand  string
	user          int
}

// declareSizes declares the flags that fsbench and compare share.
func (c *config) declareSizes(flags *flag.FlagSet) {
	flags.IntVar(&c.workers, "procs", 2, "parallel workers")
	flags.IntVar(&c.count, "n", 300, "files per worker, or in a dataset of 4 KiB samples")
	flags.IntVar(&c.bigMiB, "big", 128, "size of the large files in `MiB`")
	flags.DurationVar(&c.limit, "cap", 2*time.Second, "time limit of each workload")
	flags.StringVar(&c.only, "only", "*", "comma-separated `patterns` of workload names; a leading * leaves out dataset-*, stored-* and run-*")
}

// Run is the sub-command fsbench.
func Run() { rig.Must(dispatch(os.Args[2:], os.Stdout)) }

func dispatch(args []string, out io.Writer) error {
	if len(args) > 0 && args[0] == "table" {
		return writeTables(out, args[1:])
	}
	if len(args) > 0 && args[0] == lockWorkerVerb {
		return lockWorker(os.Stdin, out)
	}
	var c config
	flags := flag.NewFlagSet("fsbench", flag.ExitOnError)
	c.declareSizes(flags)
	flags.StringVar(&c.dirA, "a", "", "`directory` to work in")
	flags.StringVar(&c.dirB, "b", "", "the same `directory` on a second mount; enables the coherence workloads")
	flags.StringVar(&c.coldCommand, "cold", "", "shell `command` that remounts; enables the cold workloads")
	flags.StringVar(&c.cpuFile, "cpuacct", "", "cgroup `file` that counts CPU time: cpuacct.usage or cpu.stat")
	flags.StringVar(&c.trees, "tree", "", "comma-separated `directories` to copy; enables the tree workloads")
	flags.BoolVar(&c.kernelThreads, "kthreads", false, "also count the CPU time of all kernel threads, which encrypt")
	flags.StringVar(&c.settleCommand, "settle", "", "shell `command` that prints the bytes used at rest; enables the stored workloads")
	flags.StringVar(&c.pythonDir, "python", "", "`directory` of the Python package; with -pidfile it enables the dataset workloads")
	flags.StringVar(&c.pidFile, "pidfile", "", "`file` with the process id of the second mount")
	flags.StringVar(&c.drainCommand, "drain", "", "shell `command` that ends deferred work; it runs before each workload")
	flags.IntVar(&c.user, "user", 0, "run the workloads with this user and group `id`, and only the shell commands as root")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if c.dirA == "" || flags.NArg() > 0 || min(c.workers, c.count, c.bigMiB) < 1 || c.limit <= 0 {
		return errors.New("need -a DIR, positive sizes and no further arguments; see -help")
	}
	if err := becomeUser(c.user); err != nil {
		return err
	}
	debug.SetGCPercent(400) // keep our own collector out of the measurements
	return run(c, out)
}

// run records a workload's failure in its result and goes on with the next.
func run(c config, out io.Writer) (err error) {
	selected, err := selectWorkloads(c)
	if err != nil {
		return err
	}
	b := &bench{config: c}
	if b.a, err = os.MkdirTemp(c.dirA, "fsbench."); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.a), b.removeInputs()) }()
	b.b = b.a
	if c.dirB != "" {
		b.b = filepath.Join(c.dirB, filepath.Base(b.a))
	}
	if err := waitFor(b.b); err != nil {
		return fmt.Errorf("-a and -b are not the same directory: %w", err)
	}
	for _, w := range selected {
		res, err := b.execute(w)
		res.Name = w.name
		if err != nil {
			res.Error = err.Error()
		}
		if err := json.NewEncoder(out).Encode(res); err != nil {
			return err
		}
	}
	return nil
}
