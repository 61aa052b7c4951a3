package fuse

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/wire"
)

// The last close() of a file drops its flock and OFD locks, but the kernel reports it by a
// RELEASE that nobody waits for. When close() has returned, that RELEASE is in one of four places:
//
//   - in the hands of a handler,
//   - in the kernel's queue,
//   - held back until the file's readahead and page writes are answered,
//   - held back because maxBackground requests are in flight.

const (
	opNotifyReply = 41
	retrievedAt   = inHeader + 40 // where its data begins

	// drainLimit bounds the wait for a RELEASE that may be held back.
	drainLimit = 400 * time.Millisecond
	drainPoll  = 200 * time.Microsecond
)

// lockers lists, by inode, the handles through which a lock was requested, or whose close has reported a loss.
type lockers struct {
	mu sync.Mutex
	of map[wire.Ino][]*handle
}

func (t *lockers) add(h *handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.unlocked != nil {
		return
	}
	if t.of == nil {
		t.of = map[wire.Ino][]*handle{}
	}
	h.unlocked = make(chan struct{})
	t.of[h.f.Ino()] = append(t.of[h.f.Ino()], h)
}

func (t *lockers) has(h *handle) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return h.unlocked != nil
}

func (t *lockers) remove(h *handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ino := h.f.Ino()
	if t.of[ino] = slices.DeleteFunc(t.of[ino], func(x *handle) bool { return x == h }); len(t.of[ino]) == 0 {
		delete(t.of, ino)
	}
	close(h.unlocked)
}

func (t *lockers) matching(ino wire.Ino, match func(*handle) bool) (out []*handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.of[ino] {
		if match(h) {
			out = append(out, h)
		}
	}
	return out
}

// arrivals follows the requests that decide when a RELEASE arrives, in the order of the queue.
type arrivals struct {
	fhs          *handles      // nil: nothing is followed
	begun, ended atomic.Uint64 // requests that may count against maxBackground

	mu      sync.Mutex
	lastID  uint64
	markers map[uint64]chan []byte
}

// arrival is what begin has counted for one request.
type arrival struct {
	counted bool
	pagesOf *handle
}

// begin is called for each request before any later marker arrives.
func (a *arrivals) begin(req []byte) arrival {
	op := opcode(req)
	if a.fhs == nil || !background[op%numOps] || len(req) < inHeader+24 {
		return arrival{}
	}
	a.begun.Add(1)
	h, flags := a.fhs.get(binary.NativeEndian.Uint64(req[inHeader:])), binary.NativeEndian.Uint32(req[inHeader+20:])
	switch {
	case h == nil:
	case op == opRelease:
		h.releasing.Store(true)
	case op == opRead && flags&readLockOwner == 0, op == opWrite && flags&fuse.WRITE_CACHE != 0:
		h.pagesBegun.Add(1)
		return arrival{true, h}
	}
	return arrival{counted: true}
}

// end is called when the answer is written.
func (a *arrivals) end(x arrival) {
	if x.pagesOf != nil {
		x.pagesOf.pagesEnded.Add(1)
	}
	if x.counted {
		a.ended.Add(1)
	}
}

// newMarker returns the id of a marker and a channel that gets the bytes it arrives with.
func (a *arrivals) newMarker() (uint64, <-chan []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.markers == nil {
		a.markers = map[uint64]chan []byte{}
	}
	a.lastID += 2 // the lowest bit of a request's id marks an INTERRUPT
	a.markers[a.lastID] = make(chan []byte, 1)
	return a.lastID, a.markers[a.lastID]
}

func (a *arrivals) endMarker(id uint64, data []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ch := a.markers[id]; ch != nil {
		ch <- slices.Clone(data)
		delete(a.markers, id)
	}
}

// readQueue returns when all requests that the kernel has queued are read. It retrieves no bytes
// of a regular file, which makes the kernel put a NOTIFY_REPLY at the end of the queue.
func (d *device) readQueue(file wire.Ino) { d.retrieve(file, 0, 0) }

// retrieve returns up to n bytes that the page cache has at off.
func (d *device) retrieve(file wire.Ino, off uint64, n int) []byte {
	const size, notifyRetrieve = outHeader + 32, 5
	id, arrived := d.arrivals.newMarker()
	defer d.arrivals.endMarker(id, nil)
	var b [size]byte
	binary.NativeEndian.PutUint32(b[0:], size)
	binary.NativeEndian.PutUint32(b[4:], notifyRetrieve)
	binary.NativeEndian.PutUint64(b[16:], id)
	binary.NativeEndian.PutUint64(b[24:], uint64(file))
	binary.NativeEndian.PutUint64(b[32:], off)
	binary.NativeEndian.PutUint32(b[40:], uint32(n))
	if err := d.notify(b[:]); err != nil {
		// ENOENT: the kernel has dropped the inode, so its files are released.
		if !errors.Is(err, syscall.ENOENT) && !d.ended() {
			d.log.Warn().Err(err).Stringer("ino", file).Msg("cannot drain the kernel's queue: a file lock may outlive close()")
		}
		return nil
	}
	for !d.ended() {
		select {
		case data := <-arrived:
			return data
		case <-time.After(drainLimit):
		}
	}
	return nil
}

// drainReleases returns when the locks of those matching handles of ino that are closed have been dropped.
func (fs *fileSystem) drainReleases(ino wire.Ino, match func(*handle) bool) {
	suspects := fs.fhs.lockers.matching(ino, func(h *handle) bool { return h.mayAwaitRelease() && match(h) })
	if len(suspects) == 0 {
		return
	}
	deadline := time.Now().Add(drainLimit)
	await := func(done func() bool) {
		for !done() && time.Now().Before(deadline) {
			time.Sleep(drainPoll)
		}
	}
	// The first pass finds the page I/O that holds a RELEASE back, the second one the RELEASE.
	for pass := 0; pass < 2 && slices.ContainsFunc(suspects, func(h *handle) bool { return !h.releasing.Load() }); pass++ {
		await(func() bool {
			ended := fs.dev.arrivals.ended.Load()
			fs.dev.readQueue(ino)
			return fs.dev.arrivals.begun.Load()-ended < fs.dev.background
		})
		for _, h := range suspects {
			if begun := h.pagesBegun.Load(); pass == 0 {
				await(func() bool { return h.pagesEnded.Load() >= begun })
			}
		}
	}
	for _, h := range suspects {
		if h.releasing.Load() {
			<-h.unlocked
		}
	}
}

// drainAllReleases serves the rank's lock probes.
func (fs *fileSystem) drainAllReleases(ino wire.Ino) {
	fs.drainReleases(ino, func(*handle) bool { return true })
}
