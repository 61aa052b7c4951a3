// Package direct lets a command that works through a mount run on a host without one. The command gets a
// mount of its own, which ends with it, and its user sees only paths in the file system.
package direct

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

const name = "capstan-direct"

// Owns reports whether a local path lies on the mount of a command.
func Owns(local string) bool { return strings.Contains(local, "/"+name) }

// Mount is the mount of one command.
type Mount struct {
	point   string
	root    string // the path in the file system that it shows
	process *os.Process
	ended   chan error
	log     bytes.Buffer // is read after the end
}

// Start mounts with a configuration whose key reaches root. The options are those of -o.
func Start(ctx context.Context, conf, root string, options ...string) (*Mount, error) {
	dir, err := os.MkdirTemp("", name)
	if err != nil {
		return nil, err
	}
	m := &Mount{root: path.Clean("/" + root), ended: make(chan error, 1)}
	if m.point, err = filepath.EvalSymlinks(dir); err == nil {
		err = m.spawn(conf, options)
	}
	if err == nil {
		err = m.await(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("--direct mounts for the time of the command, which needs FUSE: %w", err), os.Remove(dir))
	}
	return m, nil
}

// spawn starts a process that Ctrl-C does not reach, and that unmounts when this one dies.
func (m *Mount) spawn(conf string, options []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	list := strings.Join(append([]string{"fsname=" + name}, options...), ",")
	cmd := exec.Command(self, "mount", "--foreground", "--conf", conf, "--log-level", "error", "-o", list, m.point)
	cmd.Stderr = &m.log
	cmd.WaitDelay = time.Second // its helpers inherit the pipe
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the signal comes when the thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err != nil {
			return
		}
		if err = cmd.Wait(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			m.ended <- fmt.Errorf("%w: %s", err, strings.TrimSpace(m.log.String()))
		}
		close(m.ended)
	}()
	err = <-started
	m.process = cmd.Process
	return err
}

func (m *Mount) await(ctx context.Context) error {
	for tick := time.Tick(5 * time.Millisecond); ; {
		select {
		case err := <-m.ended:
			return errors.Join(errors.New("the mount process has ended"), err)
		case <-ctx.Done():
			return errors.Join(ctx.Err(), m.stop())
		case <-tick:
		}
		if at, err := localmount.At(m.point); err != nil {
			return errors.Join(err, m.stop())
		} else if at != nil {
			return nil
		}
	}
}

func (m *Mount) stop() error {
	if err := m.process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return <-m.ended
}

// Close returns when the command's changes are durable.
func (m *Mount) Close() error {
	if err := m.stop(); err != nil {
		return fmt.Errorf("end the mount of --direct: %w", err)
	}
	return os.Remove(m.point)
}

// Local returns where a path in the file system lies on this host. It refuses one that goes through a
// symbolic link, whose target might be taken for another tree than it is on the clients.
func (m *Mount) Local(name string) (string, error) {
	if err := CheckPath(name); err != nil {
		return "", err
	}
	names := strings.FieldsFunc(name, func(c rune) bool { return c == '/' })
	if name == "" || slices.Contains(names, "..") {
		return "", fmt.Errorf("%q: give a path from the root of the file system, without `..` in it", name)
	}
	below, inside := strings.CutPrefix(path.Clean("/"+name)+"/", strings.TrimSuffix(m.root, "/")+"/")
	if !inside {
		return "", fmt.Errorf("%s is outside the path of the key, %s", name, m.root)
	}
	local := filepath.Join(m.point, below)
	for dir := local; dir != m.point; dir = filepath.Dir(dir) {
		// The command itself reports a path that is missing or forbidden.
		if info, err := os.Lstat(dir); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return "", fmt.Errorf("%s is a symbolic link, which --direct does not follow", m.Shown(dir))
		}
	}
	return local, nil
}

// Shown replaces the local paths in a text by those in the file system.
func (m *Mount) Shown(text string) string {
	return strings.NewReplacer(m.point+"/", strings.TrimSuffix(m.root, "/")+"/", m.point, m.root).Replace(text)
}
