package dev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// Down stops the processes that Up started, and no others: first the MDS, which still needs
// the OSDs, then these, then the monitor.
func (d *Cluster) Down() error {
	lock, err := datadir.Lock(d.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	return d.stopNamed(d.known())
}

// Kill sends SIGKILL to daemons and waits until they have released their files.
func (d *Cluster) Kill(names ...string) error {
	var ps []proc.Process
	for _, name := range names {
		if !slices.Contains(d.known(), name) {
			return fmt.Errorf("%s has no daemon %s: `capstan dev status --dir %s` lists them", d.Dir, name, printable.Word(d.Dir))
		}
		p, err := proc.Load(d.runPath(name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it does not run
		}
		if err != nil {
			return err
		}
		ps = append(ps, p)
	}
	for _, p := range ps {
		if err := p.Signal(syscall.SIGKILL); err != nil {
			return fmt.Errorf("kill %s (pid %d): %w", p.Name, p.PID, err)
		}
	}
	if !proc.WaitGone(ps, 5*time.Second) {
		return errors.New("a process survived SIGKILL: it hangs in the kernel")
	}
	for _, p := range ps {
		// The main thread becomes a zombie before the others have released the file locks.
		for end := time.Now().Add(5 * time.Second); threads(p.PID) > 1 && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return nil
}

func threads(pid int) int {
	l, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return len(l)
}

func (d *Cluster) stopNamed(names []string) error {
	var errs []error
	for _, role := range []string{"mds", "osd", "mon"} {
		var ps []proc.Process
		for _, name := range names {
			p, err := proc.Load(d.runPath(name))
			if err == nil && p.Role == role {
				ps = append(ps, p)
			}
		}
		errs = append(errs, proc.Stop(ps, 10*time.Second))
		for _, p := range ps {
			if !p.Alive() {
				_ = os.Remove(d.runPath(p.Name))
			}
		}
	}
	return errors.Join(errs...)
}
