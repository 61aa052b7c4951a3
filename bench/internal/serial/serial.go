// Package serial measures the serial share of a mount: the CPU time in its busiest lock, and in its
// busiest goroutine, divided by that of the whole process. A share of 3 % lets a mount use about 33
// cores, which a small machine cannot show directly.
//
// It builds any version of capstan with an overlay of the Go runtime (probe/), starts a cluster,
// and runs threads on separate files. Each sync.Mutex counts by itself, and so does the write side
// of each sync.RWMutex. Time that a holder sleeps does not count. Neither do channels, atomics and
// the locks of the kernel and the runtime. The probe subtracts its own cost, but not the cache
// misses that it causes. It needs root and a 64-bit system.
package serial

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

type options struct {
	tree, only, profiles            string
	threads, mib, files, small, top int
	secure                          bool
}

// Main runs the command.
func Main(args []string) (err error) {
	var o options
	flags := flag.NewFlagSet("serial", flag.ExitOnError)
	flags.StringVar(&o.tree, "tree", ".", "source `directory` of the version to measure")
	flags.StringVar(&o.only, "only", "stream,meta,small", "groups of workloads")
	flags.StringVar(&o.profiles, "profiles", "", "`directory` for a CPU profile of each workload")
	flags.IntVar(&o.threads, "threads", 32, "threads, each in a directory of its own")
	flags.IntVar(&o.mib, "mib", 12, "MiB that each thread streams")
	flags.IntVar(&o.files, "files", 400, "files that each thread creates and stats")
	flags.IntVar(&o.small, "small", 50, "files of 110 KB that each thread reads")
	flags.IntVar(&o.top, "top", 5, "locks and goroutines to name")
	flags.BoolVar(&o.secure, "secure", false, "use TLS")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 || min(o.threads, o.mib, o.files, o.small, o.top) < 1 {
		return errors.New("serial takes only flags, and their numbers must be positive")
	}
	var chosen []workload
	for name := range strings.SplitSeq(o.only, ",") {
		group, ok := groups(o)[name]
		if !ok {
			return fmt.Errorf("-only %s: the groups are stream, meta and small", name)
		}
		chosen = append(chosen, group...)
	}
	if os.Geteuid() != 0 {
		return errors.New("serial needs root, for its mounts")
	}
	if o.tree, err = filepath.Abs(o.tree); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("/var/tmp", "capstan-serial-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	binary, err := build(o.tree, dir)
	if err != nil {
		return err
	}
	cluster := filepath.Join(dir, "cluster")
	if err := command(binary, "dev", "up", "--dir", cluster, fmt.Sprint("--secure=", o.secure)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, command(binary, "dev", "down", "--dir", cluster)) }()
	return runAll(o, chosen, func() (*mount, error) { return startMount(binary, dir) })
}

func runAll(o options, chosen []workload, start func() (*mount, error)) (err error) {
	m, err := start()
	defer func() {
		if m != nil {
			err = errors.Join(err, m.stop())
		}
	}()
	table := tableHead
	for _, w := range chosen {
		if err == nil && w.prepare != nil {
			err = prepare(o, m, w)
		}
		if err == nil && w.cold {
			if err, m = m.stop(), nil; err == nil {
				m, err = start()
			}
		}
		var r *report
		if err == nil {
			r, err = measure(o, m, w)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		r.details(os.Stdout, w.name, o.top)
		table += r.row(w.name)
	}
	_, err = fmt.Print("\n", table)
	return err
}

func prepare(o options, m *mount, w workload) error {
	run, err := inThreads(m.dir, o.threads, w.prepare)
	if err != nil {
		return err
	}
	return run()
}

func measure(o options, m *mount, w workload) (*report, error) {
	run, err := inThreads(m.dir, o.threads, w.run)
	if err != nil {
		return nil, err
	}
	profile := ""
	if o.profiles != "" {
		name := strings.NewReplacer(",", "", " ", "-").Replace(w.name) + ".prof"
		if profile, err = filepath.Abs(filepath.Join(o.profiles, name)); err != nil {
			return nil, err
		}
	}
	return m.measure(profile, run)
}
