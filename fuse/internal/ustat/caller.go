package ustat

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/inherited"
)

// Threads is how many calls can be in progress.
const Threads = 2

// Caller is the mount's side of the helper. Only Park may be called concurrently.
type Caller struct {
	threads [Threads]thread
	turn    int
}

type thread struct {
	id      atomic.Uint32
	calls   chan *Call
	current atomic.Pointer[Call] // until its STATFS arrives
}

// Call is one ustat.
type Call struct {
	thread   *thread
	parked   chan struct{} // closed when its STATFS has arrived
	released chan struct{}
	result   chan error
}

// Start starts the helper for the mount with the device number dev.
func Start(dev uint64) (*Caller, error) {
	if err := unix.Ustat(0, new(unix.Ustat_t)); !errors.Is(err, unix.EINVAL) { // no device has that number
		return nil, fmt.Errorf("ustat: %w", err)
	}
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{name, strconv.FormatUint(dev, 10)}, Dir: "/",
		Env: []string{"GOMAXPROCS=2", "GOGC=20"}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	c := &Caller{}
	for i := range c.threads {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			c.Close()
			return nil, err
		}
		theirs := os.NewFile(uintptr(pair[1]), name)
		defer func() { _ = theirs.Close() }() // nothing is written through our copy
		cmd.ExtraFiles = append(cmd.ExtraFiles, theirs)
		c.threads[i].calls = make(chan *Call, 1)
		_ = unix.SetNonblock(pair[0], true) // else it occupies a thread
		go c.threads[i].relay(os.NewFile(uintptr(pair[0]), name))
	}
	if err := inherited.CloseOnExec(); err != nil {
		c.Close()
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		c.Close()
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() { _ = cmd.Wait() }() // an early end shows in the result of the next call
	return c, nil
}

// Close ends the helper once all calls are released.
func (c *Caller) Close() {
	for i := range c.threads {
		if calls := c.threads[i].calls; calls != nil {
			close(calls)
		}
	}
}

func (t *thread) relay(socket *os.File) {
	defer func() { _ = socket.Close() }() // every call has been answered
	var id, errno uint32
	err := binary.Read(socket, binary.NativeEndian, &id)
	t.id.Store(id)
	for call := range t.calls {
		t.current.Store(call)
		if err == nil {
			_, err = socket.Write([]byte{0})
		}
		if err == nil {
			err = binary.Read(socket, binary.NativeEndian, &errno)
		}
		switch {
		case err != nil:
			call.result <- fmt.Errorf("%s has ended: %w", name, err)
		case errno != 0:
			call.result <- fmt.Errorf("ustat: %w", unix.Errno(errno))
		default:
			call.result <- errors.New("the mount cannot see the PID namespace of its own process")
		}
	}
}

// Call begins a ustat. The call before the last one must have been released.
func (c *Caller) Call() *Call {
	c.turn = (c.turn + 1) % Threads
	t := &c.threads[c.turn]
	call := &Call{thread: t, parked: make(chan struct{}), released: make(chan struct{}), result: make(chan error, 1)}
	t.calls <- call
	return call
}

// Park delays the STATFS of a thread until its call is released. False: it is not the helper's.
func (c *Caller) Park(threadID uint32) bool {
	for i := range c.threads {
		if t := &c.threads[i]; threadID != 0 && t.id.Load() == threadID {
			if call := t.current.Swap(nil); call != nil {
				close(call.parked)
				<-call.released
			}
			return true
		}
	}
	return false
}

// Release lets the call return. c may be nil.
func (c *Call) Release() {
	if c != nil {
		close(c.released)
	}
}

// AwaitParked fails with EINVAL if the file system is unmounted.
func (c *Call) AwaitParked(ctx context.Context) error {
	select {
	case <-c.parked:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case err := <-c.result:
		return err
	}
}

// Queues reports whether the call waits for the superblock's lock, or is not parked within limit. The
// wait for that lock is uninterruptible, unlike the wait for a reply.
func (c *Call) Queues(ctx context.Context, limit time.Duration) bool {
	for began := time.Now(); time.Since(began) < limit; {
		select {
		case <-c.parked:
			return false
		case <-ctx.Done():
			return false
		case <-time.After(2 * time.Millisecond):
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", c.thread.id.Load()))
		if err == nil && bytes.Contains(stat, []byte(") D ")) {
			break
		}
	}
	return true
}
