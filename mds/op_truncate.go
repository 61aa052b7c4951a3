package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

// Truncation (4.15). The entry holds the new size and CutFrom, the byte up to which objects
// may exist: the intent. Then the objects go, behind the entry; then an entry says done; then
// the lock goes. Meanwhile ifile rests in xlockdone, so nobody is given r, w or c and no data
// can be written where it will be cut. Whoever replays the intent does the cut again.

// cut is one truncate under way. q is the request that asked for it and keeps ifile x, long
// after its early answer and, if need be, after its session; nil when a replay found the cut.
type cut struct {
	dataFile
	q *request.Request
}

// beginCut is called when an entry with CutFrom was submitted. From now on q holds ifile x alone.
func (r *Rank) beginCut(in *cache.Inode, q *request.Request) {
	in.Pin()
	if q != nil {
		q.Locks.Rest(r.engine, &in.Lock[cache.LockFile])
		q.Locks.ReleaseBut(r.engine, &in.Lock[cache.LockFile])
	}
	r.cuts.Start(cut{dataFile{in}, q}, in.Rec.CutFrom)
}

// continueCuts moves every truncate on, after a step came to rest.
func (r *Rank) continueCuts() {
	if r.cuts.Len() == 0 || !r.log.Writable() {
		return
	}
	r.cuts.Run(r.log.Durable(), r.endCut)
	if r.cuts.Len() == 0 && r.recovery.Running() && r.afterCuts != nil {
		fn := r.afterCuts
		r.afterCuts = nil
		fn()
	}
	r.settle()
}

func (r *Rank) endCut(c cut) {
	in := c.Inode
	in.Rec.CutFrom = 0
	in.Rec.Reach = in.Rec.Size
	r.updates.SubmitInode(in)
	r.cache.Unpin(in)
	if c.q != nil {
		c.q.Finish()
	}
	r.noteStray(in)
}

// cutting lists the files of which a truncate has begun: also those that replay has found and
// not taken up yet, or a stop at that moment would trim the intents away.
func (r *Rank) cutting() (list []*cache.Inode) {
	if !r.recovery.Running() {
		for _, c := range r.cuts.Files() {
			list = append(list, c.Inode)
		}
		return list
	}
	for _, in := range r.cache.All {
		if in.Rec.CutFrom != 0 && in.Primary() != nil {
			list = append(list, in)
		}
	}
	slices.SortFunc(list, func(a, b *cache.Inode) int { return cmp.Compare(a.Ino(), b.Ino()) })
	return list
}

// redoCuts does the truncates again that the journal left half done, before any client may
// touch the files; then continues.
func (r *Rank) redoCuts(then func()) {
	for _, in := range r.cutting() {
		r.beginCut(in, nil)
	}
	if r.cuts.Len() == 0 {
		then()
		return
	}
	r.afterCuts = then
}
