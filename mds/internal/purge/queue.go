package purge

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// MaxInFlight limits the deletions and listings of a Queue.
	MaxInFlight = 32
	minBatch    = 64   // strays per journal entry, unless the journal is idle
	maxBatch    = 1000 // an entry is bounded, and a start may find any number of strays
)

// Host is what a Queue needs from the cache.
type Host interface {
	// Unused reports whether f has no name and no user, and has not been claimed.
	Unused(f *cache.Inode) bool
	// Claim keeps new users from f and returns the offset past which it has no data.
	Claim(f *cache.Inode) (extent uint64)
	// DropContents forgets a directory's cached entries and returns its object, if it has one.
	// If I/O on that object is in flight, it returns false and does nothing.
	DropContents(f *cache.Inode) (obj wire.ObjectID, ready bool)
	// Remove journals, in one entry, that the strays are gone.
	Remove(purged []*cache.Inode)
}

// Queue deletes the objects of strays. It holds cached inodes only.
type Queue struct {
	io         IO
	host       Host
	candidates []*cache.Inode
	jobs       []*walk // they take turns, so that a large file delays no other
	inFlight   int
	purged     []*cache.Inode // their entry is due

	holdUntil int64
	localFrom wire.Ino    // the first number that this rank allocated after the last Hold
	held      []heldStray // by deadline
	release   timer.Timer
}

// heldStray has its own deadline, or a rank that imports often would never free any space.
type heldStray struct {
	file  *cache.Inode
	until int64
}

// NewQueue returns an empty queue.
func NewQueue(io IO, host Host) *Queue { return &Queue{io: io, host: host} }

// Consider makes the next Run purge f if it is unused by then.
func (q *Queue) Consider(f *cache.Inode) { q.candidates = append(q.candidates, f) }

// Hold delays purges after an import, until clients have reported the files that they have open.
// Files that this rank creates from nextIno on are exempt.
func (q *Queue) Hold(until int64, nextIno wire.Ino) { q.holdUntil, q.localFrom = until, nextIno }

// HeldUntil returns the end of the last Hold.
func (q *Queue) HeldUntil() int64 { return q.holdUntil }

// Backlog counts the strays that wait for their turn.
func (q *Queue) Backlog() int { return len(q.jobs) }

// Busy reports whether objects are being deleted.
func (q *Queue) Busy() bool { return len(q.jobs)+q.inFlight > 0 }

// Run starts and continues deletions at the end of a step.
func (q *Queue) Run(nextIno wire.Ino, journalIdle bool) {
	q.admit(q.io.Env.Now, nextIno)
	for len(q.jobs) > 0 && q.inFlight < MaxInFlight {
		j := q.jobs[0]
		obj, ready := q.host.DropContents(j.file)
		if !ready {
			break
		}
		if obj.Name != "" {
			q.remove(j, obj)
		}
		q.jobs = q.jobs[1:]
		q.takeTurn(j)
	}
	if n := len(q.purged); n >= minBatch || n > 0 && journalIdle {
		for batch := range slices.Chunk(q.purged, maxBatch) {
			q.host.Remove(batch)
		}
		q.purged = slices.Delete(q.purged, 0, n)
	}
}

func (q *Queue) admit(now int64, nextIno wire.Ino) {
	for _, f := range q.candidates {
		if ino := f.Ino(); ino >= q.localFrom && ino < nextIno || now >= q.holdUntil {
			q.start(f)
		} else if q.host.Unused(f) {
			q.held = append(q.held, heldStray{f, q.holdUntil})
		}
	}
	q.candidates = slices.Delete(q.candidates, 0, len(q.candidates))
	for len(q.held) > 0 && now >= min(q.held[0].until, q.holdUntil) {
		q.start(q.held[0].file)
		q.held[0], q.held = heldStray{}, q.held[1:]
		q.io.Env.Timers.Stop(&q.release)
	}
	if len(q.held) > 0 {
		q.io.Env.Timers.Set(&q.release, q.held[0].until)
	}
}

func (q *Queue) start(f *cache.Inode) {
	if q.host.Unused(f) {
		q.jobs = append(q.jobs, newWalk(f, 0, q.host.Claim(f)))
	}
}

// takeTurn starts one operation of j.
func (q *Queue) takeTurn(j *walk) {
	switch index, ok := j.take(); {
	case ok:
		q.remove(j, j.object(index))
	case !j.done():
		q.inFlight++
		q.io.list(j, func() {
			q.inFlight--
			q.requeue(j)
		})
		return
	}
	q.requeue(j)
}

func (q *Queue) requeue(j *walk) {
	if !j.done() {
		q.jobs = append(q.jobs, j)
	} else if j.inFlight == 0 {
		q.purged = append(q.purged, j.file)
	}
}

func (q *Queue) remove(j *walk, obj wire.ObjectID) {
	q.inFlight++
	j.inFlight++
	q.io.Store.Do(j.file.Stamp.Pos(), obj, []wire.ObjOp{{Kind: wire.ObjRemove}}, func(e uint32, _ []wire.ObjResult) {
		q.inFlight--
		key := damage.Key{Ino: j.file.Ino(), Part: damage.Object}
		if e != 0 && e != objio.NotFound { // the file stays a stray, but takes no turn from the others
			q.io.Env.Damaged(key, fmt.Errorf("purge %v: errno %d", obj, e), func() {
				j.inFlight--
				q.remove(j, obj)
			})
			return
		}
		q.io.Env.Damage.Clear(key)
		j.inFlight--
		if j.done() {
			q.requeue(j)
		}
	})
}
