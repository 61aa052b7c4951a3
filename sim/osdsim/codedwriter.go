package osdsim

import (
	"bytes"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

const (
	codedBytes = 12 * blockBytes // about the largest object
	eio        = uint32(syscall.EIO)
	enospc     = uint32(syscall.ENOSPC)
	enoent     = uint32(syscall.ENOENT)
)

// codedWriter changes and reads one object, one operation at a time, and compares it with a model.
type codedWriter struct {
	p    *codedPool
	c    *client
	name string

	data      []byte // nil: absent
	snapshots []snapshot
	lastSnap  wire.SnapID
}

type snapshot struct {
	id   wire.SnapID
	data []byte
}

func (p *codedPool) addWriter(i int) {
	c := p.w.addClient(100 + i)
	c.stop, c.pool, c.slow = true, p.id, 5*ms
	x := &codedWriter{p: p, c: c, name: fmt.Sprintf("coded%d", i)}
	p.writers = append(p.writers, x)
	p.w.after(100*ms, x.next)
}

// fill writes more objects than a walk or a sweep takes in one batch.
func (p *codedPool) fill() {
	c := p.w.addClient(99)
	c.stop, c.pool, c.slow = true, p.id, 5*ms
	for i := range p.w.opt.Filler {
		x := &codedWriter{p: p, c: c, name: fmt.Sprintf("filler%d", i)}
		p.writers = append(p.writers, x)
		p.w.after(int64(i)*5*ms, func() { x.change(func() {}, wire.ObjOp{Kind: wire.ObjWriteFull, Data: x.bytes(4 * blockBytes)}) })
	}
}

func (x *codedWriter) bytes(n uint64) []byte {
	b, seed := make([]byte, n), x.p.w.fate.Uint64()
	for i := range b {
		seed = seed*6364136223846793005 + 1442695040888963407
		b[i] = byte(seed>>56) | 1
	}
	if x.p.w.opt.Compress {
		x.mixIn(b)
	}
	return b
}

// offset is often at the edge of a block.
func (x *codedWriter) offset(limit uint64) uint64 {
	off := x.p.w.fate.Uint64N(limit)
	if x.p.w.fate.IntN(2) == 0 {
		return off / blockBytes * blockBytes
	}
	return off
}

func (x *codedWriter) next() {
	w := x.p.w
	if w.healed {
		return
	}
	rest := func() { w.after(w.between(ms, []int64{50 * ms, 300 * ms, 2 * second}[w.fate.IntN(3)]), x.next) }
	if _, made := x.c.m.PGs[wire.PGID{Pool: x.p.id}]; !made {
		rest()
		return
	}
	off, n := x.offset(codedBytes), 1+x.offset(2*blockBytes)
	switch what := w.fate.IntN(28); {
	case len(x.data) < blockBytes || what == 0:
		x.change(rest, wire.ObjOp{Kind: wire.ObjWriteFull, Data: x.bytes(4*blockBytes + x.offset(8*blockBytes))})
	case what >= 23:
		x.read(snapshot{0, x.data}, off/2, n*2, x.next)
	case what >= 20: // as a mount writes, and often less than the object has
		data := x.bytes(directBytes + x.offset(codedBytes-blockBytes)/2)
		gap := uint64(w.fate.IntN(8) / 7)
		x.change(rest, wire.ObjOp{Kind: wire.ObjWrite, Data: data[:n]}, wire.ObjOp{Kind: wire.ObjWrite, Off: n + gap, Data: data[n:]})
	case what < 5:
		x.change(rest, wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: x.bytes(n)})
	case what == 5:
		x.change(rest, wire.ObjOp{Kind: wire.ObjTruncate, Off: 2*blockBytes + off}, wire.ObjOp{Kind: wire.ObjAppend, Data: x.bytes(n % 100)})
	case what == 6:
		x.change(rest, wire.ObjOp{Kind: wire.ObjZero, Off: off, Len: n})
	case what == 7:
		x.change(rest, wire.ObjOp{Kind: wire.ObjRemove})
	case what < 10 && len(x.snapshots) < 3:
		x.lastSnap++
		x.snapshots = append(x.snapshots, snapshot{x.lastSnap, slices.Clone(x.data)})
		x.next()
	case what < 11 && len(x.snapshots) > 0:
		x.trim(w.fate.IntN(len(x.snapshots)), rest)
	case what < 14 && len(x.snapshots) > 0:
		x.read(x.snapshots[w.fate.IntN(len(x.snapshots))], off/2, codedBytes, rest)
	default:
		x.read(snapshot{0, x.data}, off/2, n*4, rest)
	}
}

// do calls done with the reply, or with nil after an EIO that the faults explain.
func (x *codedWriter) do(q *clientOp, what kind, done func(*wire.OSDReply)) {
	w := x.p.w
	x.c.tid++
	q.tid, q.first, q.rec = x.c.tid, x.c.m.Epoch, &record{client: x.c.num, kind: what, obj: x.name}
	mayFail := !w.healed
	q.result = func(m *wire.OSDReply) {
		if m.Errno != eio {
			done(m)
			return
		}
		if !w.losses.explained[tidKey{x.c.inst, q.tid}] && (!mayFail || !x.p.wasOut) {
			w.fail("EC6: %v of %s fails with EIO, and only %d OSDs have lost shards", q.ops[0].Kind, x.name, len(x.p.harmed))
		}
		done(nil)
	}
	x.c.submit(q)
}

func (x *codedWriter) change(then func(), ops ...wire.ObjOp) {
	q := &clientOp{ops: ops}
	if n := len(x.snapshots); n > 0 {
		q.keep = &wire.Keep{ID: x.snapshots[n-1].id}
	}
	x.do(q, kWrite, func(m *wire.OSDReply) {
		if m != nil && m.Errno != 0 {
			x.p.w.fail("EC5: %v of %s fails with errno %d", ops[0].Kind, x.name, m.Errno)
		}
		for i := 0; i < len(ops) && m != nil; i++ {
			x.apply(&ops[i])
		}
		then()
	})
}

func (x *codedWriter) apply(op *wire.ObjOp) {
	size := uint64(len(x.data))
	resize := func(n uint64) { x.data = append(x.data[:min(n, size)], make([]byte, max(n, size)-size)...) }
	switch op.Kind {
	case wire.ObjWriteFull:
		x.data = slices.Clone(op.Data)
	case wire.ObjWrite:
		resize(max(size, op.Off+uint64(len(op.Data))))
		copy(x.data[op.Off:], op.Data)
	case wire.ObjAppend:
		x.data = append(x.data, op.Data...)
	case wire.ObjTruncate:
		resize(op.Off)
	case wire.ObjZero:
		clear(x.data[min(op.Off, size):min(op.Off+op.Len, size)])
	default:
		x.data = nil
	}
}

// trim deletes a snapshot. As a rank does, it tries until it succeeds.
func (x *codedWriter) trim(i int, then func()) {
	op := wire.ObjOp{Kind: wire.ObjTrim, Off: uint64(x.snapshots[i].id)}
	if i > 0 {
		op.Len = uint64(x.snapshots[i-1].id)
	}
	x.do(&clientOp{ops: []wire.ObjOp{op}}, kWrite, func(m *wire.OSDReply) {
		if m != nil {
			x.snapshots = slices.Delete(x.snapshots, i, i+1)
		}
		then()
	})
}

func (x *codedWriter) read(s snapshot, off, n uint64, then func()) {
	ops := []wire.ObjOp{{Kind: wire.ObjRead, Off: off, Len: n}, {Kind: wire.ObjStat}, {Kind: wire.ObjExtents, Len: 2 * codedBytes}}
	w := x.p.w
	q := &clientOp{ops: ops[:1+2*w.fate.IntN(2)], snap: s.id, locate: !w.healed && w.fate.IntN(4) > 0}
	if w.opt.Compress && q.locate { // older mounts know no frames, and ask no member
		q.locateFrames = w.fate.IntN(4) > 0
		q.any = q.locateFrames && s.id == 0 && w.fate.IntN(2) == 0
	}
	x.do(q, kRead, func(m *wire.OSDReply) {
		if m != nil && m.Frames != nil {
			x.readFrames(q, m, s.data)
		} else if m != nil && q.locate && len(m.Shards) > 0 {
			x.readDirect(m.Shards, s.data, off, n)
		} else if m != nil {
			if err := compareRead(m, s.data, off, n); err != nil {
				x.p.w.fail("EC5: %s at snapshot %d: %v", x.name, s.id, err)
			}
		}
		then()
	})
}

func compareRead(m *wire.OSDReply, data []byte, off, n uint64) error {
	size := uint64(len(data))
	if data == nil && m.Errno == enoent {
		return nil
	} else if data == nil || m.Errno != 0 {
		return fmt.Errorf("errno %d for an object of %d bytes", m.Errno, size)
	}
	if !bytes.Equal(m.Ops[0].Data, data[min(off, size):min(off+n, size)]) {
		return fmt.Errorf("the %d bytes at %d are not those that were written", n, off)
	}
	if len(m.Ops) == 1 {
		return nil
	}
	extents, err := wire.Extents(m.Ops[2].Data)
	outside, inExtents := slices.Clone(data), uint64(0)
	for _, e := range extents {
		clear(outside[min(e.Off, size):min(e.Off+e.Len, size)])
		inExtents += e.Len
	}
	if err != nil || m.Ops[1].Size != size || m.Ops[1].Allocated < inExtents || bytes.Count(outside, []byte{0}) != len(outside) {
		return fmt.Errorf("size %d, %d allocated and extents %v (%w) do not fit its %d bytes", m.Ops[1].Size, m.Ops[1].Allocated, extents, err, size)
	}
	return nil
}

// readAll reads the object and its snapshots, and then calls done.
func (x *codedWriter) readAll(left []snapshot, done func()) {
	if len(left) == 0 {
		x.read(snapshot{0, x.data}, 0, 2*codedBytes, done)
		return
	}
	x.read(left[0], 0, 2*codedBytes, func() { x.readAll(left[1:], done) })
}
