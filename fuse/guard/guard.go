package guard

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/inherited"
)

// Name is what a guard is called in a list of processes.
const Name = "capstan-guard"

// Guard is a mount's, as its process sees it.
type Guard struct {
	Dev  uint64 // device number of the mount
	end  context.CancelFunc
	over chan struct{}

	mu       sync.Mutex
	link     int     // socket to its process; -1: it has ended
	standing message // the last order
}

// Start guards the mount at dir until End. A guard that is killed is followed by another.
func Start(dir string) (*Guard, error) {
	dev, err := devAt(dir)
	if err != nil {
		return nil, err
	}
	return StartFor(dir, dev)
}

// StartFor is Start for the mount with the device number dev, which may have left dir.
func StartFor(dir string, dev uint64) (*Guard, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	from := os.NewFile(uintptr(pair[1]), "guard")
	ctx, end := context.WithCancel(context.Background())
	g := &Guard{Dev: dev, end: end, over: make(chan struct{}), link: pair[0]}
	first := make(chan error, 1)
	go func() {
		defer close(g.over)
		defer from.Close()
		g.keep(ctx, dir, dev, from, first)
		g.mu.Lock()
		defer g.mu.Unlock()
		_ = unix.Close(g.link) // else the kernel closes it when this process is dead
		g.link = -1
	}()
	if err := <-first; err != nil {
		end()
		return nil, err
	}
	return g, nil
}

// End lets the guard go, and returns when it has.
func (g *Guard) End() {
	if g != nil {
		g.end()
		<-g.over
	}
}

// keep starts the guard's process and waits for its end. The thread is its own: the kernel sends
// the signal when the thread dies that started the child.
func (g *Guard) keep(ctx context.Context, dir string, dev uint64, from *os.File, first chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for lives := 0; ; lives++ {
		cmd := command(ctx, dir, dev, from)
		err := cmd.Start()
		if lives == 0 {
			if first <- err; err != nil {
				return
			}
		}
		if err == nil {
			_ = cmd.Wait() // End killed it, or somebody else
		}
		g.mu.Lock()
		if ctx.Err() == nil && err == nil {
			if err := g.sendOrder(); err != nil {
				fmt.Fprintf(os.Stderr, "%s: %s will not be restarted: %v\n", Name, dir, err)
			}
		}
		g.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

func command(ctx context.Context, dir string, dev uint64, from *os.File) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = []string{Name, dir, strconv.FormatUint(dev, 10), strconv.Itoa(os.Getpid()), strconv.Itoa(unix.Gettid())}
	cmd.Dir = "/" // it keeps nothing busy
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=20"}
	cmd.ExtraFiles = []*os.File{from}
	// Never a pipe or a terminal of ours, nor what our parent left open: who reads that to its end would
	// wait for the guard.
	cmd.Err = cmp.Or(cmd.Err, inherited.CloseOnExec())
	if fi, err := os.Stderr.Stat(); err == nil && fi.Mode().IsRegular() {
		cmd.Stderr = os.Stderr
	}
	// SIGCONT does nothing to a process that does not listen yet, and wakes one that was stopped.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGCONT}
	return cmd
}
