// Package hold makes umount(2) wait until a mount's changes are durable.
//
// The kernel ends the connection without a request (F13), but it first takes the superblock's lock
// for writing. ustat(2) holds that lock for reading until its STATFS is answered, and does not make
// the mount busy (U1). So while changes are not durable, the mount parks a ustat of a helper.
//
// A second thread replaces that ustat periodically. If it blocks before it sends its STATFS, it has
// queued behind an unmount or a remount (U2), and the mount flushes and lets go.
package hold

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/ustat"
)

// Mount is what a Hold needs of its mount.
type Mount interface {
	// Flush makes all changes durable, unless it is abandoned first.
	Flush(abandoned func() bool)
	Durable() bool
	// Ended reports whether the kernel has ended the connection.
	Ended() bool
}

// Hold delays the unmounts of one mount.
type Hold struct {
	mount   Mount
	log     zerolog.Logger
	ustat   *ustat.Caller // nil: it could not be started
	broken  atomic.Bool   // ustat does not work here
	keeping sync.Mutex    // held by the period that uses ustat

	mu      sync.Mutex
	running int     // changes in progress
	changed bool    // one has begun since the last renewal
	period  *period // nil: unmounts are not held
}

// period lasts from a change until all changes are durable.
type period struct {
	held chan struct{} // closed when unmounts wait, or when that has failed
	end  context.CancelFunc
}

const (
	holdRenewal = 50 * time.Millisecond
	// holdPatience bounds the wait for a STATFS. A change must not wait for ever behind a remount,
	// which may itself wait for a write-back.
	holdPatience = time.Second
)

// Start is called before the first request is read. dev is the mount's device number.
func Start(m Mount, dev uint64, log zerolog.Logger) *Hold {
	h := &Hold{mount: m, log: log}
	var err error
	if h.ustat, err = ustat.Start(dev); err != nil {
		h.giveUp(err)
	}
	return h
}

// Broken reports whether unmounts cannot be delayed here.
func (h *Hold) Broken() bool { return h.broken.Load() }

// Close is called when the connection has ended.
func (h *Hold) Close() {
	h.broken.Store(true)
	h.Suspend()
	h.keeping.Lock()
	defer h.keeping.Unlock()
	if h.ustat != nil {
		h.ustat.Close()
	}
}

func (h *Hold) giveUp(why error) {
	if !h.broken.Swap(true) && !h.mount.Ended() {
		h.log.Info().Err(why).Msg("umount(2) cannot be delayed here: only umount(8) and `capstan umount` wait for buffered writes")
	}
}

// BeginChange returns when unmounts wait. EndChange must follow.
func (h *Hold) BeginChange() {
	h.mu.Lock()
	h.running++
	h.changed = true
	p := h.ensurePeriod()
	h.mu.Unlock()
	if p != nil {
		<-p.held
	}
}

// EndChange follows BeginChange.
func (h *Hold) EndChange() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
}

// Suspend lets unmounts pass until the next change, or until resume is called. It is for callers
// that flush by themselves.
func (h *Hold) Suspend() (resume func()) {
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
func (h *Hold) ensurePeriod() *period {
	if h.period == nil && !h.broken.Load() {
		ctx, end := context.WithCancel(context.Background())
		h.period = &period{held: make(chan struct{}), end: end}
		go h.keep(ctx, h.period)
	}
	return h.period
}

// keep holds unmounts for one period.
func (h *Hold) keep(ctx context.Context, p *period) {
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
			h.mount.Flush(func() bool { return ctx.Err() != nil || h.mount.Ended() })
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

func (h *Hold) endPeriod(p *period) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p.end()
	if h.period == p {
		h.period = nil
	}
}

// endIfDurable ends a period in which nothing has changed since the last call, unless something is
// left to flush.
func (h *Hold) endIfDurable(p *period) {
	h.mu.Lock()
	quiet := !h.changed
	h.changed = h.running > 0
	h.mu.Unlock()
	if !quiet || !h.mount.Durable() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.changed && h.period == p {
		p.end()
		h.period = nil
	}
}

// Park serves a STATFS if it is that of the mount's own ustat.
func (h *Hold) Park(thread uint32) bool { return h.ustat != nil && h.ustat.Park(thread) }
