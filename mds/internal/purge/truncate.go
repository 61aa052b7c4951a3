package purge

import (
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const truncateFlight = 16 // operations in flight for one truncation

// Truncator removes the data past the new end of files (4.15).
type Truncator struct {
	io   IO
	jobs []*truncation
}

type truncation struct {
	*walk
	intent   journal.Pos
	replayed bool
	then     func()
}

// NewTruncator returns an idle truncator.
func NewTruncator(io IO) *Truncator { return &Truncator{io: io} }

// Start truncates f, whose last update journaled the intent and which has no data past oldEnd.
// replayed says that an earlier holder of the rank has journaled it.
func (t *Truncator) Start(f *cache.Inode, oldEnd uint64, replayed bool, done func()) {
	t.jobs = append(t.jobs, &truncation{newWalk(f, f.Rec.Size, oldEnd), f.Stamp.Pos(), replayed, done})
}

// Len counts the truncations in progress.
func (t *Truncator) Len() int { return len(t.jobs) }

// Files lists them.
func (t *Truncator) Files() (files []*cache.Inode) {
	for _, j := range t.jobs {
		files = append(files, j.file)
	}
	return files
}

// Run continues all truncations at the end of each step.
func (t *Truncator) Run(durable journal.Pos) {
	jobs := t.jobs
	t.jobs = nil
	for _, j := range jobs {
		finished := t.io.advance(j.walk, truncateFlight, func(i uint64) { t.cut(j, i) }, func() {})
		// Even without objects the intent must be durable. Otherwise the client could replay the
		// request and truncate what was written since.
		if finished && durable >= j.intent {
			j.then()
		} else {
			t.jobs = append(t.jobs, j)
		}
	}
}

// cut removes one object, or shortens one that the file still reaches.
func (t *Truncator) cut(j *truncation, index uint64) {
	key := damage.Key{Ino: j.file.Ino(), Part: damage.Data}
	// In a newer journal the truncation may have ended, and the file may have been written since.
	if osd, unconfirmed := t.io.Env.AwaitedOSD(); unconfirmed && j.replayed {
		t.io.Env.Damaged(key, fmt.Errorf("the truncation of ino %v waits for osd.%d, which may have newer metadata (PG_UNCONFIRMED)",
			j.file.Ino(), osd), func() { t.cut(j, index) })
		return
	}
	obj, ops := j.object(index), []wire.ObjOp{{Kind: wire.ObjRemove}}
	if keep := j.layout.Below(index, j.file.Rec.Size); keep > 0 {
		// A truncate alone would create an absent object. The stat fails first.
		ops = []wire.ObjOp{{Kind: wire.ObjStat}, {Kind: wire.ObjTruncate, Off: keep}}
	}
	t.io.Store.Do(j.file.Stamp.Pos(), obj, ops, func(e uint32, _ []wire.ObjResult) {
		if e != 0 && e != objio.NotFound {
			t.io.Env.Damaged(key, fmt.Errorf("truncate %v: errno %d", obj, e), func() { t.cut(j, index) })
			return
		}
		t.io.Env.Damage.Clear(key)
		j.inFlight--
	})
}
