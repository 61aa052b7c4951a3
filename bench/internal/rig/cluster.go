package rig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Cluster is a dev cluster. It and its mounts last until the end of the Scope that made them.
type Cluster struct{ Capstan, Dir, Conf string }

// Up starts a new cluster with these flags of `capstan dev up`.
func (w Workspace) Up(flags ...string) Cluster {
	dir := filepath.Join(TempDir(w.Dir, "run"), "cluster")
	c := Cluster{w.Capstan, dir, filepath.Join(dir, "capstan.conf")}
	c.Start(flags...)
	return c
}

// Start starts the daemons that do not run.
func (c Cluster) Start(flags ...string) {
	Defer(func() error {
		if _, err := os.Stat(c.Conf); errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return Do(c.Capstan, "dev", "down", "--dir", c.Dir)
	})
	c.Dev("up", flags...)
}

// Dev runs a verb of `capstan dev`.
func (c Cluster) Dev(verb string, flags ...string) string {
	return Run(append([]string{c.Capstan, "dev", verb, "--dir", c.Dir}, flags...)...)
}

// Run runs a verb on the cluster and returns its output.
func (c Cluster) Run(args ...string) string {
	return Run(append(append([]string{c.Capstan}, args...), "--conf", c.Conf)...)
}

// Pid returns the process of a daemon such as mds.a or osd.2.
func (c Cluster) Pid(daemon string) (pid int) {
	status := c.Dev("status")
	for line := range strings.Lines(status) {
		var name, state string
		if _, err := fmt.Sscan(line, &name, &state, &pid); err == nil && name == daemon {
			return pid
		}
	}
	Failf("dev status names no process of %s:\n%s", daemon, status)
	return 0
}

// MountForeground mounts the cluster on a new directory, with a child of this program as the mount process.
func (c Cluster) MountForeground(flags ...string) (dir string, pid int) {
	dir = TempDir(filepath.Dir(c.Dir), "mnt")
	pid = Serve(dir, append([]string{c.Capstan, "mount", "-f", "--conf", c.Conf, dir}, flags...)...)
	Defer(func() error { return unmount(dir, c.Capstan, "umount") })
	return dir, pid
}

// Serve starts a FUSE server, and waits until it has mounted dir.
func Serve(dir string, args ...string) (pid int) {
	cmd := Command(args...)
	Start(cmd)
	DeferUnmount(dir)
	Await(time.Minute, func() error {
		if !Get(mounted(dir)) {
			return fmt.Errorf("%s has not mounted it", cmd)
		}
		return nil
	})
	return cmd.Process.Pid
}

// Mount runs mount(8) with these arguments on dir, until the end of the Scope.
func Mount(dir string, args ...string) {
	DeferUnmount(dir)
	Run(append(append([]string{"mount"}, args...), dir)...)
}

// DeferUnmount unmounts dir at the end of the Scope, if it is mounted then.
func DeferUnmount(dir string) { Defer(func() error { return unmount(dir, "umount") }) }

// unmount uses force after a failure, when workers may still have files open.
func unmount(dir string, command ...string) error {
	if is, err := mounted(dir); !is {
		return err
	}
	var err error
	for try := 0; !failed && try < 20; try++ { // a stopped daemon takes a moment to close its files
		if err = Do(append(command, dir)...); err == nil {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
	}
	return errors.Join(err, os.NewSyscallError("umount "+dir, unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)))
}

// mounted does not touch dir, whose server may be dead.
func mounted(dir string) (bool, error) {
	found, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(dir))
	return len(found) > 0, err
}
