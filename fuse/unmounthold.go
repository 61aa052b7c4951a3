package fuse

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/ustat"
)

// unmountHold makes umount(2) wait until the mount's changes are durable.
//
// The kernel ends the connection without a request (F13), but it first takes the superblock's lock
// for writing. ustat(2) holds that lock for reading until its STATFS is answered, and does not make
// the mount busy (U1). So while changes are not durable, the mount parks a ustat of a helper.
//
// A second thread replaces that ustat periodically. If it blocks before it sends its STATFS, it has
// queued behind an unmount or a remount (U2), and the mount flushes and lets go.
type unmountHold struct {
	fs      *fileSystem
	ustat   *ustat.Caller // nil: it could not be started
	broken  atomic.Bool   // ustat does not work here
	keeping sync.Mutex    // held by the period that uses ustat

	mu      sync.Mutex
	running int         // changes in progress
	changed bool        // one has begun since the last renewal
	period  *holdPeriod // nil: unmounts are not held
}

// holdPeriod lasts from a change until all changes are durable.
type holdPeriod struct {
	held chan struct{} // closed when unmounts wait, or when that has failed
	end  context.CancelFunc
}

const (
	holdRenewal = 50 * time.Millisecond
	// holdPatience bounds the wait for a STATFS. A change must not wait for ever behind a remount,
	// which may itself wait for a write-back.
	holdPatience = time.Second
)

var changingOps = opSet("SETATTR", "SYMLINK", "MKNOD", "MKDIR", "UNLINK", "RMDIR", "RENAME", "RENAME2", "LINK", "WRITE",
	"SETXATTR", "REMOVEXATTR", "CREATE", "TMPFILE", "FALLOCATE", "COPY_FILE_RANGE", "IOCTL")

// isChange reports whether a request may leave something to flush.
func isChange(req []byte) bool {
	if op := opcode(req); op != opOpen {
		return changingOps[op%numOps] && (op != opIoctl || !readsChanges(req))
	}
	return len(req) >= inHeader+4 && binary.NativeEndian.Uint32(req[inHeader:])&unix.O_TRUNC != 0
}

// start is called before the first request is read.
func (h *unmountHold) start(fs *fileSystem, dev uint64) {
	var err error
	h.fs = fs
	if h.ustat, err = ustat.Start(dev); err != nil {
		h.giveUp(err)
		return
	}
	fs.dev.hold = h
}

// close is called when the connection has ended.
func (h *unmountHold) close() {
	h.broken.Store(true)
	h.suspend()
	h.keeping.Lock()
	defer h.keeping.Unlock()
	h.ustat.Close()
}

func (h *unmountHold) giveUp(why error) {
	if !h.broken.Swap(true) && !h.fs.dev.ended() {
		h.fs.log.Info().Err(why).Msg("umount(2) cannot be delayed here: only umount(8) and `capstan umount` wait for buffered writes")
	}
}

// beginChange returns when unmounts wait. endChange must follow.
func (h *unmountHold) beginChange() {
	h.mu.Lock()
	h.running++
	h.changed = true
	p := h.ensurePeriod()
	h.mu.Unlock()
	if p != nil {
		<-p.held
	}
}

func (h *unmountHold) endChange() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
}

// suspend lets unmounts pass until the next change, or until resume is called. It is for callers
// that flush by themselves.
func (h *unmountHold) suspend() (resume func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.period != nil {
		h.period.end()
		h.period = nil
	}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.ensurePeriod()
	}
}

// ensurePeriod is called with mu held.
func (h *unmountHold) ensurePeriod() *holdPeriod {
	if h.period == nil && !h.broken.Load() {
		ctx, end := context.WithCancel(context.Background())
		h.period = &holdPeriod{held: make(chan struct{}), end: end}
		go h.keep(ctx, h.period)
	}
	return h.period
}

// keep holds unmounts for one period.
func (h *unmountHold) keep(ctx context.Context, p *holdPeriod) {
	held := sync.OnceFunc(func() { close(p.held) })
	defer held()
	defer time.AfterFunc(holdPatience, held).Stop()
	h.keeping.Lock()
	defer h.keeping.Unlock()
	var last *ustat.Call
	defer func() { last.Release() }()
	for ctx.Err() == nil && !h.broken.Load() {
		next := h.ustat.Call()
		if last != nil && next.Queues(ctx, holdPatience) {
			h.fs.flush(func() bool { return ctx.Err() != nil || h.fs.dev.ended() })
		}
		last.Release()
		last = next
		if err := next.AwaitParked(ctx); err != nil {
			if !errors.Is(err, context.Canceled) && !errors.Is(err, unix.EINVAL) { // EINVAL: it is unmounted
				h.giveUp(err)
			}
			h.endPeriod(p)
			return
		}
		held()
		select {
		case <-ctx.Done():
		case <-time.After(holdRenewal):
			h.endIfDurable(p)
		}
	}
}

func (h *unmountHold) endPeriod(p *holdPeriod) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p.end()
	if h.period == p {
		h.period = nil
	}
}

// endIfDurable ends a period in which nothing has changed since the last call, unless something is
// left to flush.
func (h *unmountHold) endIfDurable(p *holdPeriod) {
	h.mu.Lock()
	quiet := !h.changed
	h.changed = h.running > 0
	h.mu.Unlock()
	if !quiet || !h.fs.c.Durable() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.changed && h.period == p {
		p.end()
		h.period = nil
	}
}

// park serves a STATFS if it is that of the mount's own ustat.
func (h *unmountHold) park(thread uint32) bool { return h.ustat != nil && h.ustat.Park(thread) }
