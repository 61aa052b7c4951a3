// Package host starts processes that outlive the driver's container.
//
// A container runtime ends a container by killing its cgroup and removing its root file system. A
// mount process therefore runs from a copy of the program on the host, in the namespaces of the
// host's init and in a cgroup of its own. The container must be privileged and share the host's PID
// namespace, which also lets a mount see its callers in /proc, as name caching requires.
package host

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

const self = "/proc/self/exe"

// Host is where mounts run.
type Host struct {
	Build string // identifies the contents of this program

	outside bool // the driver is in a container
	binDir  string
	program string
}

// New prepares to run this program. If outside is set, it runs outside this container, from a copy
// in binDir, which must have the same path on the host.
func New(binDir string, outside bool) (*Host, error) {
	code, err := os.ReadFile(self)
	if err != nil {
		return nil, err
	}
	h := &Host{Build: fmt.Sprintf("%.8x", sha256.Sum256(code)), outside: outside, binDir: binDir}
	if !outside {
		h.program, err = os.Executable()
		return h, err
	}
	if os.Getpid() == 1 {
		return nil, errors.New("--host-mounts needs the host's PID namespace (hostPID)")
	}
	h.program = filepath.Join(binDir, h.Build, "capstan")
	if err := install(h.program, code); err != nil {
		return nil, err
	}
	if out, err := h.Command("version").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("--host-mounts needs a privileged container and a --state-dir of the host that allows programs: %w: %s", err, out)
	}
	return h, nil
}

// install keeps an existing copy, so that all mounts share its pages.
func install(path string, code []byte) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(path, code, 0o755); err != nil {
		return err
	}
	// The write leaves large folios in the page cache, which a mount would map whole, used or not.
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// Command runs this program on the host, with an empty environment.
func (h *Host) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(h.program, args...)
	if h.outside {
		cmd = exec.Command(self, append([]string{"kube", "host-exec"}, cmd.Args...)...)
	}
	cmd.Dir, cmd.Env = "/", []string{}
	return cmd
}

// RemoveOtherBuilds deletes the copies of other versions of the program.
func (h *Host) RemoveOtherBuilds() error {
	if !h.outside {
		return nil
	}
	builds, err := os.ReadDir(h.binDir)
	for _, b := range builds {
		if b.Name() != h.Build {
			err = errors.Join(err, os.RemoveAll(filepath.Join(h.binDir, b.Name())))
		}
	}
	return err
}

// Mount calls mount(2) on the host. A bind mount would propagate there from the container, but the
// remount that makes it read-only would not.
func (h *Host) Mount(source, target string, flags uintptr) error {
	mount := func() error {
		if err := unix.Mount(source, target, "", flags, ""); err != nil {
			return fmt.Errorf("mount on %s: %w", target, err)
		}
		return nil
	}
	if !h.outside {
		return mount()
	}
	return onSpareThread(func() error {
		if err := enter("mnt"); err != nil {
			return err
		}
		return mount()
	})
}

// onSpareThread runs f on a thread that exits afterwards. It avoids the main thread, which never
// exits and whose namespaces /proc/self shows.
func onSpareThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != os.Getpid() {
			done <- f()
			return
		}
		defer runtime.UnlockOSThread()
		done <- onSpareThread(f)
	}()
	return <-done
}
