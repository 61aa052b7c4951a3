package client

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

// File data lies in the objects that its wire.Layout names. A hole is an object that is absent or
// ends early.

func (in *Inode) object(index uint64) wire.ObjectID {
	return wire.DataObject(in.layout.Pool, in.ino, index)
}

// span is the part of a file range that lies in one object.
type span struct {
	obj      wire.ObjectID
	off, len uint64 // in the object
	at       uint64 // in the range
	index    uint64 // of the object
}

func (in *Inode) spans(off, n uint64) []span {
	var out []span
	for at := uint64(0); at < n; {
		index, o, l := in.layout.Locate(off + at)
		l = min(l, n-at)
		out = append(out, span{in.object(index), o, l, at, index})
		at += l
	}
	return out
}

// gather waits for several object operations.
type gather struct {
	left atomic.Int32
	done chan struct{}
	mu   sync.Mutex
	err  error
}

func newGather(n int) *gather {
	g := &gather{done: make(chan struct{})}
	g.left.Store(int32(n))
	return g
}

func (g *gather) end(err error) {
	if err != nil {
		g.mu.Lock()
		if g.err == nil {
			g.err = err
		}
		g.mu.Unlock()
	}
	if g.left.Add(-1) == 0 {
		close(g.done)
	}
}

func objErr(obj wire.ObjectID, errno uint32, err error) error {
	if err != nil {
		return fmt.Errorf("%w: %v: %w", ErrObject, obj, err)
	}
	if errno != 0 {
		return syscall.Errno(errno)
	}
	return nil
}

// reading is a read of several objects on its way. A piece may be shorter than its span; the
// rest reads as zeros.
type reading struct {
	*gather
	spans []span
	parts [][]byte
}

func readAll(o Objects, spans []span, barrier wire.Epoch) *reading {
	r := &reading{newGather(len(spans)), spans, make([][]byte, len(spans))}
	for i := range spans {
		s := &spans[i]
		o.Submit(s.obj, []wire.ObjOp{{Kind: wire.ObjRead, Off: s.off, Len: s.len}}, barrier, func(errno uint32, res []wire.ObjResult, err error) {
			if err == nil && errno == 0 && len(res) > 0 {
				d := res[0].Data
				r.parts[i] = d[:min(uint64(len(d)), s.len)]
			}
			if errno == uint32(syscall.ENOENT) {
				errno = 0
			}
			r.end(objErr(s.obj, errno, err))
		})
	}
	return r
}

// dataEnd is where data ends in the range, as far as the objects show.
func (r *reading) dataEnd() (end uint64) {
	for i, p := range r.parts {
		if len(p) > 0 {
			end = r.spans[i].at + uint64(len(p))
		}
	}
	return end
}

// join makes n bytes of the pieces, zeros where there are none. own: they will be written to,
// so that one piece alone is copied, too.
func join(spans []span, parts [][]byte, n uint64, own bool) []byte {
	if !own && len(parts) == 1 && uint64(len(parts[0])) >= n {
		return parts[0][:n]
	}
	out := make([]byte, n)
	for i, p := range parts {
		if at := spans[i].at; at < n {
			copy(out[at:], p)
		}
	}
	return out
}

// buffers for what a WRITE hands to the store: the kernel's buffer is used again as soon as
// the WRITE is answered, and a caller killed in between is answered early.
var buffers = sync.Pool{New: func() any { b := make([]byte, 0, 128<<10); return &b }}
