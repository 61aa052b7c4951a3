package localmount

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// CheckMountpoint reports why dir cannot be mounted on. An unresponsive mount there does not hang
// it. A dead one is accepted, because mounting calls ClearDead, and so is that of an automounter.
func CheckMountpoint(dir string) error {
	if IsAutomount(dir) {
		return nil
	}
	if m, err := At(dir); err == nil && m != nil {
		switch m.probe() {
		case mountDead:
			return nil
		case mountUnresponsive:
			return fmt.Errorf("mountpoint %s holds a mount that does not answer: `capstan umount --force %s` gives it up", dir, printable.Word(dir))
		}
		if !m.IsCapstan() {
			return fmt.Errorf("mountpoint %s is busy: %s is mounted there already (-o overmount mounts on top of it)", dir, m.Type)
		}
		return fmt.Errorf("mountpoint %s is busy: %s is mounted there already (capstan umount %s)", dir, m.Type, printable.Word(dir))
	}
	fi, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("mountpoint %s does not exist: make it first (mkdir -p %s)", dir, printable.Word(dir))
	case err != nil:
		return fmt.Errorf("mountpoint %s: %w", dir, err)
	case !fi.IsDir():
		return fmt.Errorf("mountpoint %s is not a directory", dir)
	}
	return nil
}

// IsAutomount reports whether dir is a trigger of autofs, as for x-systemd.automount.
func IsAutomount(dir string) bool {
	m, err := At(dir)
	return err == nil && m != nil && m.Type == "autofs"
}

// Covers reports whether a mount at dir would cover a file system other than Capstan.
func Covers(dir string) bool {
	m, err := At(dir)
	return err == nil && m != nil && !m.IsCapstan()
}

// Claim makes this user's mount processes take turns at one mountpoint.
func Claim(dir string) (release func(), err error) {
	if err := MakePrivateDir(ControlDir()); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(ControlDir(), "claims"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	byPath := unix.Flock_t{Type: unix.F_WRLCK, Start: int64(crc32.ChecksumIEEE([]byte(dir))), Len: 1}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLKW, &byPath); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
	}
	return func() { _ = f.Close() }, nil
}

type mountState int

const (
	mountAlive        mountState = iota // or not a Capstan mount
	mountDead                           // its process is gone
	mountUnresponsive                   // no answer within probeTimeout
)

// probeTimeout is how long a mount may take to open its root.
const probeTimeout = 5 * time.Second

// probe determines the state of a mount by opening its root. A stat would not do: the kernel may
// answer it from cached attributes.
func (m *Info) probe() mountState {
	if !m.IsCapstan() {
		return mountAlive
	}
	opened := make(chan error, 1)
	go func() { // it may hang; it does not keep this process from ending
		f, err := os.Open(m.Point)
		if err == nil {
			_ = f.Close()
		}
		opened <- err
	}()
	select {
	case err := <-opened:
		if errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED) {
			return mountDead
		}
		return mountAlive
	case <-time.After(probeTimeout):
		return mountUnresponsive
	}
}

// ClearDead detaches a mount at dir whose process is gone, and leaves any other alone.
func ClearDead(dir string) (cleared bool, err error) {
	m, err := At(dir)
	if err != nil || m == nil || !m.IsCapstan() {
		return false, err
	}
	root, _, err := guard.OpenRoot(m.Point) // keeps its device number from going to another mount
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, unix.Close(root)) }()
	if m.probe() != mountDead || !m.isOnTop() {
		return false, nil
	}
	return true, Unmount(dir, Lazy)
}

// CheckFUSE reports what this host lacks for a FUSE mount.
func CheckFUSE() error {
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return errors.New("/dev/fuse is missing: load the kernel's fuse module (modprobe fuse), or run the container with --device /dev/fuse --cap-add SYS_ADMIN")
	}
	if os.Geteuid() == 0 {
		return nil
	}
	if _, err := exec.LookPath("fusermount3"); err != nil {
		return errors.New("only root can mount by itself, and fusermount3 is not there: install the package fuse3, or run as root")
	}
	return nil
}

// UnmountMode says what Unmount does with a busy mount.
type UnmountMode int

const (
	Normal UnmountMode = iota // refused while it is busy
	Lazy                      // at once; it ends when the last open file is closed
	Force                     // at once; pending requests fail, even if its process hangs
)

// Unmount removes the mount at dir without sending it a request.
func Unmount(dir string, how UnmountMode) error {
	m, err := At(dir)
	if err != nil {
		return err
	}
	if m == nil {
		return fmt.Errorf("%s: nothing is mounted there", dir)
	}
	if !strings.HasPrefix(m.Type, "fuse") {
		return fmt.Errorf("%s: a %s is mounted there, not a Capstan volume", dir, m.Type)
	}
	if how == Force {
		if err := guard.Abort(m.Point); err != nil {
			return fmt.Errorf("umount --force %s: %w", dir, err)
		}
	}
	if os.Geteuid() == 0 {
		flags := unix.UMOUNT_NOFOLLOW
		if how != Normal {
			flags |= unix.MNT_DETACH
		}
		err := unix.Unmount(m.Point, flags)
		if errors.Is(err, unix.EBUSY) && stepsAside(m) {
			err = unix.Unmount(m.Point, flags)
		}
		if errors.Is(err, unix.EBUSY) {
			return busyError(dir, m.Point)
		}
		if err != nil {
			return fmt.Errorf("umount %s: %w", dir, err)
		}
		return nil
	}
	args := []string{"-u"}
	if how != Normal {
		args = append(args, "-z")
	}
	if out, err := exec.Command("fusermount3", append(args, m.Point)...).CombinedOutput(); err != nil {
		if strings.Contains(strings.ToLower(string(out)), "busy") {
			return busyError(dir, m.Point)
		}
		return fmt.Errorf("umount %s: %s", dir, strings.TrimSpace(string(out)+" ("+err.Error()+")"))
	}
	return nil
}

// stepsAside asks the mount's own process, which may be raising inotify events, to leave the mount.
func stepsAside(m *Info) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	return m.HasControlSocket() && Ask(ctx, ControlSocket(m.Dev), "before-unmount", &struct{}{}) == nil
}

func busyError(dir, point string) error {
	return fmt.Errorf("%s is busy%s: close what uses it, or detach it now with capstan umount --lazy %s", dir, UsedBy(point), printable.Word(dir))
}
