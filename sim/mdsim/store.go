package mdsim

import (
	"context"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// store is the OSDs as ranks see them: nothing acknowledged is lost, one object's operations are in order, and
// who is fenced is refused. An OSD hears of a fence late, unless an operation on the object says which map to
// have: that is what barriers are for.
type store struct {
	w    *World
	objs objects.Store
	seen map[wire.ObjectID]wire.Epoch // by the object's OSD
	all  wire.Epoch                   // by every OSD
}

const (
	metaPool = 1
	dataPool = 2
)

func newStore(w *World) store {
	return store{w: w, objs: objects.Store{}, seen: map[wire.ObjectID]wire.Epoch{}}
}

// do applies a vector for an instance; fenced: it may not.
func (s *store) do(by wire.Instance, op mds.ObjectOp) (errno uint32, res []wire.ObjResult, fenced bool) {
	id, barrier := op.Obj, op.Barrier
	if barrier > s.all && barrier > s.seen[id] {
		s.seen[id] = barrier
	}
	if b, is := s.w.mon.state.OSD.Blocklist[by]; is && b.Since <= max(s.all, s.seen[id]) {
		return 0, nil, true
	}
	errno, res, err := s.DoOp(context.Background(), op)
	if err != nil {
		s.w.fail("%v", err)
	}
	return errno, res, false
}

// Do and List implement walk.Objects for fsck.
func (s *store) Do(_ context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	return s.objs.ApplyAt(obj, ops, nil, 0, 0)
}

func (s *store) DoOp(_ context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error) {
	return s.objs.ApplyAt(op.Obj, op.Ops, op.Keep, op.Snap, op.Other)
}

// List lists a pool.
func (s *store) List(_ context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	each(s.objs.List(pool), 1, 1)
	return nil
}

// flight is a mutation of a daemon on its way to the store.
type flight struct {
	id      wire.ObjectID
	ops     []wire.ObjOp
	barrier wire.Epoch
	at      int64
}

// submit sends an operation to the store. One object's arrive in order, whoever lives or dies; the answer goes
// to the life that asked.
func (d *daemon) submit(op mds.ObjectOp, done func(errno uint32, res []wire.ObjResult)) {
	w, id, ops := d.w, op.Obj, op.Ops
	at := max(d.objAt[id], w.now+w.diskTime())
	d.objAt[id] = at
	inst, life, mutates := d.inst, d.life, slices.ContainsFunc(ops, func(o wire.ObjOp) bool { return o.Kind.Mutates() })
	lost := d.lost // of this life
	w.at(at, func() {
		if d.life != life && (!mutates || lost.drops(w, id)) {
			return
		}
		errno, res, fenced := w.store.do(inst, op)
		if d.life != life {
			return
		}
		if fenced {
			d.do(d.replaced)
			return
		}
		w.after(w.between(10_000, 100_000), func() {
			if d.life == life {
				d.do(func() { done(errno, res) })
			}
		})
	})
}

// lost says what of a dead daemon's operations never left it: of each object all behind some point.
type lost struct {
	objs map[wire.ObjectID]bool
	odds float64
}

func (l *lost) drops(w *World, id wire.ObjectID) bool {
	if !l.objs[id] && w.dice(l.odds) {
		l.objs[id] = true
	}
	return l.objs[id]
}

// journal writes a run of the journal; the pieces are separate objects.
func (d *daemon) journal(off journal.Pos, b []byte) {
	pieces := journal.Pieces(off, len(b))
	left := len(pieces)
	for _, p := range pieces {
		id := wire.ObjectID{Pool: metaPool, Name: journal.ObjectName(d.prefix, p.Index)}
		ops := []wire.ObjOp{{Kind: wire.ObjWrite, Off: uint64(p.Off), Data: b[p.Skip : p.Skip+p.Len]}}
		d.submit(mds.ObjectOp{Obj: id, Barrier: d.core.Barrier(), Ops: ops}, func(uint32, []wire.ObjResult) {
			if left--; left == 0 && !d.mayDie(d.w.killJournal, "with a journal write durable") {
				d.journaled(off)
			}
		})
	}
}

// diskTime is how long the OSDs take.
func (w *World) diskTime() int64 {
	if w.dice(w.slowDisk) {
		return w.between(2*ms, 120*ms)
	}
	return w.between(200_000, 1500_000)
}
