package mds

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// Truncation (4.15). The entry holds the new size and CutFrom, the byte up to which objects
// may exist: the intent. Then the objects go, behind the entry; then an entry says done; then
// the lock goes. Meanwhile ifile rests in xlockdone, so nobody is given r, w or c and no data
// can be written where it will be cut. Whoever replays the intent does the cut again.

// cut is one truncate under way. q is the request that asked for it and keeps ifile x, long
// after its early answer and, if need be, after its session; nil when a replay found the cut.
type cut struct {
	in     *inode
	q      *request
	intent journal.Pos
	walk   objectWalk
	left   int
}

const cutFlight = 16 // object operations of one cut under way

// beginCut is called when an entry with CutFrom was submitted. From now on q holds ifile x alone.
func (r *Rank) beginCut(in *inode, q *request) {
	size := uint64(in.rec.ObjectSize)
	c := &cut{in: in, q: q, intent: in.rest.Pos(), walk: objectWalk{next: in.rec.Size / size, end: in.blocksOf(in.rec.CutFrom)}}
	in.pins++
	if q != nil {
		q.set.Rest(r.engine, &in.locks[lockFile])
		q.set.ReleaseBut(r.engine, &in.locks[lockFile])
	}
	r.cuts = append(r.cuts, c)
}

// continueCuts moves every truncate on, after a step came to rest.
func (r *Rank) continueCuts() {
	if len(r.cuts) == 0 || !r.log.Writable() {
		return
	}
	cuts := r.cuts
	r.cuts = nil
	for _, c := range cuts {
		if !r.continueCut(c) {
			r.cuts = append(r.cuts, c)
		}
	}
	if len(r.cuts) == 0 && r.replay != nil && r.replay.afterCuts != nil {
		fn := r.replay.afterCuts
		r.replay.afterCuts = nil
		fn()
	}
	r.settle()
}

// cutObject removes one object, or shortens the one in which the file ends.
func (r *Rank) cutObject(c *cut, index uint64) {
	in := c.in
	ops := []wire.ObjOp{{Kind: wire.ObjRemove}}
	if start := index * uint64(in.rec.ObjectSize); start < in.rec.Size {
		// A truncate would make an absent object: the stat fails with ENOENT first.
		ops = []wire.ObjOp{{Kind: wire.ObjStat}, {Kind: wire.ObjTruncate, Off: in.rec.Size - start}}
	}
	obj := wire.DataObject(in.rec.Pool, in.ino(), index)
	c.left++
	r.store.Do(in.rest.Pos(), obj, ops, func(e uint32, _ []wire.ObjResult) {
		c.left--
		if e != 0 && errno(e) != eNOENT {
			r.damaged(fmt.Errorf("mds: truncate %v: errno %d", obj, e))
		}
	})
}

func (r *Rank) continueCut(c *cut) (ended bool) {
	in := c.in
	resume := func() {} // continueCuts runs after every step
	r.advanceWalk(in, &c.walk, func() bool { return c.left < cutFlight }, func(i uint64) { r.cutObject(c, i) }, resume)
	// Even without objects the cut lasts until its entry is durable: a replayed truncate would cut
	// what was written meanwhile.
	if c.left > 0 || !c.walk.done() || r.log.Durable() < c.intent {
		return false
	}
	in.rec.CutFrom = 0
	in.rec.Reach = in.rec.Size
	ent := r.newEntry()
	ent.inode(in)
	r.submit(ent)
	in.pins--
	if c.q != nil {
		r.finish(c.q)
	}
	r.noteStray(in)
	return true
}

// cutting lists the files of which a truncate has begun: also those that replay has found and
// not taken up yet, or a stop at that moment would trim the intents away.
func (r *Rank) cutting() (list []*inode) {
	if r.replay == nil {
		for _, c := range r.cuts {
			list = append(list, c.in)
		}
		return list
	}
	for _, in := range r.inodes {
		if in.rec.CutFrom != 0 && in.home != nil {
			list = append(list, in)
		}
	}
	slices.SortFunc(list, func(a, b *inode) int { return cmp.Compare(a.ino(), b.ino()) })
	return list
}

// redoCuts does the truncates again that the journal left half done, before any client may
// touch the files; then continues.
func (r *Rank) redoCuts(then func()) {
	for _, in := range r.cutting() {
		r.beginCut(in, nil)
	}
	if len(r.cuts) == 0 {
		then()
		return
	}
	r.replay.afterCuts = then
}
