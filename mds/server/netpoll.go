package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/quick"
)

// pollEvery is how much of the rank's time may pass before the network is looked at again.
const pollEvery = 100 * time.Microsecond

// netPoller makes Go look at the network while the rank is busy. The runtime does so only when a
// processor runs out of goroutines, or after 10 ms. Until then the reader of a quiet connection
// sleeps, and never gets to the gate where it would overtake a flood.
type netPoller struct {
	busy    atomic.Int64 // nanoseconds of steps since the last poll
	total   atomic.Int64 // of all steps
	turnEnd atomic.Int64 // the total at which the turn of the daemons ends
	file    *os.File     // an eventfd that the runtime watches
	conn    syscall.RawConn
}

func newNetPoller() (*netPoller, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	p := &netPoller{file: os.NewFile(uintptr(fd), "eventfd")}
	if p.conn, err = p.file.SyscallConn(); err != nil {
		return nil, errors.Join(err, p.file.Close())
	}
	return p, nil
}

func (p *netPoller) worked(d time.Duration) {
	p.busy.Add(int64(d))
	p.total.Add(int64(d))
}

// maxDaemonsTurn limits what that turn adds to the wait of a client.
const maxDaemonsTurn = 5 * time.Millisecond

// takeTurns calls poll for a message of an OSD or of another rank, unless it is their turn. That lasts
// as long as the steps did that the last poll let in. These messages share a few connections. With one
// step for each round of all clients, flushes and exports would starve at a busy rank.
func (p *netPoller) takeTurns(poll func()) {
	before := p.total.Load()
	if before < p.turnEnd.Load() {
		return
	}
	poll()
	after := p.total.Load()
	p.turnEnd.Store(after + min(after-before, int64(maxDaemonsTurn)))
}

func (p *netPoller) due() bool { return p.busy.Load() >= int64(pollEvery) }

// pollIfDue lets the readers of all ready connections run. The caller must hold no lock. It sleeps
// on an event that it has signalled itself, so it wakes in the runtime's next poll, with the others.
func (p *netPoller) pollIfDue() error {
	if !p.due() {
		return nil
	}
	p.busy.Store(0)
	signalled := false
	var writeErr error
	err := p.conn.Read(func(fd uintptr) (done bool) {
		if signalled {
			return true
		}
		signalled = true
		_, writeErr = quick.Write(int(fd), binary.NativeEndian.AppendUint64(nil, 1))
		return writeErr != nil
	})
	runtime.Gosched()
	return errors.Join(err, writeErr)
}

// close may be called again.
func (p *netPoller) close() error {
	if err := p.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}
