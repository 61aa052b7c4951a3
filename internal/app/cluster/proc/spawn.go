package proc

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/inherited"
)

// readyEnv names the descriptor on which a child tells its parent how its start went: one
// line, "ready ADDR" or "error TEXT".
const readyEnv = "CAPSTAN_READY_FD"

// NotifyParent reports the outcome of a start to the process that spawned us, if one waits.
func NotifyParent(addr string, err error) {
	fd, aerr := strconv.Atoi(os.Getenv(readyEnv))
	if aerr != nil {
		return
	}
	_ = os.Unsetenv(readyEnv)
	_, _ = unix.Setsid() // for SpawnAttached; the child of Spawn has a session already
	f := os.NewFile(uintptr(fd), "ready")
	defer func() { _ = f.Close() }()
	if err != nil {
		_, _ = fmt.Fprintf(f, "error %s\n", strings.ReplaceAll(err.Error(), "\n", "; ")) // the parent may have given up
		return
	}
	_, _ = fmt.Fprintf(f, "ready %s\n", addr) // the parent may have given up
}

// Environ returns the environment for a process that must not report to our parent.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, readyEnv+"=") })
}

// ChildError is the start-up error that a child reported. It is shown unchanged.
type ChildError string

func (e ChildError) Error() string { return string(e) }

// ErrNotReady means that a child has neither reported nor ended in time.
var ErrNotReady = errors.New("not ready")

// Spawn starts this program with args in a session of its own, its output going to logPath,
// and waits until it is ready.
func Spawn(logPath string, wait time.Duration, args ...string) (pid int, addr string, err error) {
	return spawn(context.Background(), nil, logPath, wait, true, args)
}

// SpawnThrough is Spawn behind the words of a command that executes the rest of its arguments.
func SpawnThrough(wrapper []string, logPath string, wait time.Duration, args ...string) (pid int, err error) {
	pid, _, err = spawn(context.Background(), wrapper, logPath, wait, true, args)
	return pid, err
}

// SpawnAttached is SpawnThrough for a child that stays in our process group until it is ready. autofs lets
// only that group use a mountpoint that is being mounted. A wait of 0 has no limit but ctx.
func SpawnAttached(ctx context.Context, wrapper []string, logPath string, wait time.Duration, args ...string) (pid int, err error) {
	pid, _, err = spawn(ctx, wrapper, logPath, wait, false, args)
	return pid, err
}

func spawn(ctx context.Context, wrapper []string, logPath string, wait time.Duration, setsid bool, args []string) (pid int, addr string, err error) {
	exe, err := os.Executable()
	if err != nil {
		return 0, "", err
	}
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = log.Close() }()
	r, w, err := os.Pipe()
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = r.Close() }()
	words := slices.Concat(wrapper, []string{exe}, args)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.ExtraFiles = []*os.File{w} // descriptor 3
	cmd.Env = append(os.Environ(), readyEnv+"=3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: setsid}
	cmd.Err = cmp.Or(cmd.Err, inherited.CloseOnExec())
	err = cmd.Start()
	_ = w.Close()
	if err != nil {
		return 0, "", err
	}
	pid = cmd.Process.Pid
	go func() { _ = cmd.Wait() }() // reap the child
	if wait != 0 || setsid {
		_ = r.SetReadDeadline(time.Now().Add(wait))
	}
	defer context.AfterFunc(ctx, func() { _ = r.SetReadDeadline(time.Now()) })()
	line, err := bufio.NewReader(r).ReadString('\n')
	line = strings.TrimSuffix(line, "\n")
	if text, ok := strings.CutPrefix(line, "error "); ok {
		return pid, "", ChildError(text)
	}
	if addr, ok := strings.CutPrefix(line, "ready "); ok {
		return pid, addr, nil
	}
	if ctx.Err() != nil {
		return pid, "", ctx.Err()
	}
	if errors.Is(err, io.EOF) {
		return pid, "", fmt.Errorf("`capstan %s` exited during start-up; the end of %s:\n%s", printable.Words(args), logPath, tail(logPath, 1000))
	}
	return pid, "", fmt.Errorf("`capstan %s` is %w after %v; see %s", printable.Words(args), ErrNotReady, wait, logPath)
}

func tail(path string, n int64) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = f.Close() }()
	if fi, err := f.Stat(); err == nil && fi.Size() > n {
		_, _ = f.Seek(-n, io.SeekEnd)
	}
	b, _ := io.ReadAll(f)
	return strings.TrimSpace(string(b))
}
