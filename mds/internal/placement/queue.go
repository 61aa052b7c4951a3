package placement

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// TimeoutNs is how long one migration or scan may hold up the queue.
	TimeoutNs   = 60e9
	maxDeferred = 4000 // further directories stay where they are
)

// Dentry names a directory that may be at the wrong rank.
type Dentry struct {
	Parent wire.Ino
	Name   string
}

// Queue holds the directories to place, and those whose children must be scanned for more.
type Queue struct {
	todo     []Dentry
	deferred []Dentry
	scans    []scan

	current wire.Ino // 0: idle
	until   int64
	asked   Dentry // current, if its migration was requested from rank peer
	peer    wire.Rank
}

type scan struct {
	dir wire.Ino
	at  int64
}

// Add queues a directory.
func (q *Queue) Add(d Dentry) { q.todo = append(q.todo, d) }

// Resume puts a directory at the head of the queue.
func (q *Queue) Resume(d Dentry) { q.todo = slices.Insert(q.todo, 0, d) }

// Defer keeps a directory until more is known of its ancestors' pins.
func (q *Queue) Defer(d Dentry) {
	if len(q.deferred) < maxDeferred {
		q.deferred = append(q.deferred, d)
	}
}

// RetryDeferred queues those directories.
func (q *Queue) RetryDeferred() { q.todo, q.deferred = append(q.todo, q.deferred...), q.deferred[:0] }

// ScanAt schedules a scan of dir's children, unless an earlier one is scheduled.
func (q *Queue) ScanAt(dir wire.Ino, at int64) {
	if i := slices.IndexFunc(q.scans, func(s scan) bool { return s.dir == dir }); i >= 0 {
		q.scans[i].at = min(q.scans[i].at, at)
	} else {
		q.scans = append(q.scans, scan{dir, at})
	}
}

// Current returns the directory that the queue waits for, or 0.
func (q *Queue) Current() wire.Ino { return q.current }

// Begin makes the queue wait for work on ino.
func (q *Queue) Begin(ino wire.Ino, now int64) {
	q.current, q.until, q.asked = ino, now+TimeoutNs, Dentry{}
}

// Requested records that another rank was asked to do that work.
func (q *Queue) Requested(d Dentry, from wire.Rank) { q.asked, q.peer = d, from }

// End stops waiting for ino.
func (q *Queue) End(ino wire.Ino) {
	if q.current == ino {
		q.current = 0
	}
}

// Skip stops waiting for the current directory.
func (q *Queue) Skip() { q.current = 0 }

// PeerUp repeats a request that the rank may have lost.
func (q *Queue) PeerUp(rank wire.Rank) {
	if q.current != 0 && q.peer == rank && q.asked.Parent != 0 {
		q.current, q.todo = 0, slices.Insert(q.todo, 0, q.asked)
	}
}

// Run calls place for queued directories until one calls Begin. With none left, it begins a scan
// that is due. It returns false if the queue is still waiting for earlier work.
func (q *Queue) Run(now int64, place func(Dentry), scanDir func(wire.Ino)) bool {
	if q.current != 0 && now < q.until {
		return false
	}
	for q.current = 0; q.current == 0 && len(q.todo) > 0; {
		d := q.todo[0]
		q.todo = q.todo[1:]
		place(d)
	}
	if i := slices.IndexFunc(q.scans, func(s scan) bool { return s.at <= now }); i >= 0 && q.current == 0 {
		q.Begin(q.scans[i].dir, now)
		q.scans = slices.Delete(q.scans, i, i+1)
		scanDir(q.current)
	}
	return true
}

// Deadline returns when Run has work, or 0.
func (q *Queue) Deadline(now int64) int64 {
	const pauseNs = 1e6
	switch {
	case q.current != 0:
		return q.until
	case len(q.todo) > 0:
		return now + pauseNs
	case len(q.scans) > 0:
		return max(slices.MinFunc(q.scans, func(a, b scan) int { return cmp.Compare(a.at, b.at) }).at, now+pauseNs)
	}
	return 0
}
