package fuse

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// intake coordinates the workers that read the device. One of them, the poller, waits for it in
// Go's network poller. Unless that one sleeps, a worker that has finished a request also reads. So
// the readers are as many as the kernel keeps busy, and a single thread's requests wake only one.
//
// They share one descriptor. The kernel copies a request outside its locks, and a clone
// (FUSE_DEV_IOC_CLONE) would take the replies to its own requests only, also after a takeover.
type intake struct {
	polling atomic.Bool // there is a poller
	drained atomic.Bool // its last read found nothing
	// gate is held for reading from before a read until its request is among those in flight. A
	// handover holds it to stop all reads.
	gate sync.RWMutex
}

// catchUp returns when all requests that were read before the call are among those in flight.
func (in *intake) catchUp() {
	in.gate.Lock()
	defer in.gate.Unlock()
}

// reader is one worker's use of the descriptor. Its fields carry results through RawConn.Read
// without an allocation.
type reader struct {
	d    *device
	poll func(fd uintptr) bool

	slot *mountstate.Slot
	job  *job // nil: the request has no reply
	err  error
}

func newReader(d *device) *reader {
	r := &reader{d: d}
	r.poll = func(uintptr) bool {
		d.intake.drained.Store(false)
		if !r.read() {
			d.intake.drained.Store(true)
			return false
		}
		return true
	}
	return r
}

// read reports false if the kernel has no request. It is a raw call since it does not wait: see
// msgr's quick.
func (r *reader) read() bool {
	d := r.d
	d.intake.gate.RLock()
	defer d.intake.gate.RUnlock()
	for {
		s := d.slots.Get()
		b := s.Buffer()
		n, _, errno := syscall.RawSyscall(syscall.SYS_READ, uintptr(d.fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		if errno == 0 && n >= inHeader {
			r.slot, r.job, r.err = s, d.accept(s), nil
			return true
		}
		d.slots.Put(s)
		switch errno {
		case syscall.EINTR, syscall.ENOENT: // it was taken back while it was handed over
			continue
		case 0:
			r.err = fmt.Errorf("a request of %d bytes", n)
		default:
			r.err = errno
		}
		return errno != syscall.EAGAIN
	}
}

// await waits for a request.
func (r *reader) await() error {
	// The poller says "not pollable" of a connection that has ended, and no more. The kernel says why.
	if err := r.d.conn.Read(r.poll); err != nil && !r.read() {
		return err
	}
	return r.err
}

// run serves requests until it is not needed as a reader.
func (d *device) run() {
	r, _ := d.readers.Get().(*reader)
	defer d.readers.Put(r)
	for in := &d.intake; ; {
		if in.polling.CompareAndSwap(false, true) {
			if err := r.await(); err != nil {
				d.end(err) // polling stays set: nobody takes its place
				return
			}
			in.polling.Store(false)
			if r.job != nil {
				d.workers.start()
			}
		} else if in.drained.Load() || !r.read() || r.err != nil { // the poller gets the same error
			return
		}
		if r.job != nil {
			d.work(d.ps, r.job)
		} else {
			d.notice(r.slot)
		}
	}
}

// accept enters a request among those in flight. It returns nil for one that has no reply.
func (d *device) accept(s *mountstate.Slot) *job {
	s.Begun = true
	switch opcode(s.Request()) {
	case opForget, opBatchForget, opNotifyReply, opInterrupt:
		return nil
	}
	return d.begin(s)
}

// notice serves a request that has no reply. A marker or an INTERRUPT may have overtaken earlier
// requests that other workers are still reading.
func (d *device) notice(s *mountstate.Slot) {
	switch req := s.Request(); opcode(req) {
	case opNotifyReply:
		d.intake.catchUp()
		d.arrivals.endMarker(uniqueOf(req), req[min(len(req), retrievedAt):])
	case opInterrupt:
		if len(req) < inHeader+8 {
			break
		}
		if unique := binary.NativeEndian.Uint64(req[inHeader:]); !d.interrupt(unique) {
			d.intake.catchUp()
			d.interrupt(unique)
		}
	default: // references are counted, so FORGETs need no order
		d.ps.HandleRequest([][]byte{req}, nil)
	}
	d.slots.Put(s)
}
