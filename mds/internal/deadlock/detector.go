// Package deadlock finds cycles of fcntl lock waits that span ranks (docs/reference/guarantees.md).
// Package filelock refuses a cycle within one rank at once.
//
// A rank with waiters asks the others, which keep no state, whom the awaited owners wait for, until
// no new owner appears. If it sees a cycle, it searches again. Waits and grants keep their tickets,
// so what both searches saw existed all at once between them, and no false cycle is reported. The
// latest waiter of a cycle is refused by its own rank.
package deadlock

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	delayNs    = 250e6  // from the start of a wait to a search
	repeatNs   = 4e9    // between searches, since an answer may be lost with its rank
	restNs     = 10e3   // after a search, per lock and waiter: about 1 % of a CPU
	patienceNs = 300e6  // for an answer; a silent rank is left out
	maxOwners  = 16_000 // that a search starts from
)

// Host is what a Detector needs from its rank.
type Host interface {
	// Files counts the files with locks. Contention returns the owners that others wait for on one,
	// and its number of locks and waiters; 0 without waiters.
	Files() int
	Contention(file int) (awaited []filelock.Owner, size int)
	// Waits lists the local waits of the owners.
	Waits(owners []wire.LockOwner) []*Wait
	// Refuse fails a request with EDEADLK. It returns false if that is not possible now.
	Refuse(w *Wait) bool
	// Peers lists the other active ranks in order.
	Peers() []wire.Rank
	Send(to wire.Rank, m wire.Message)
}

// Detector runs one search at a time for cycles through its rank's waiters.
type Detector struct {
	Host      Host
	timers    *timer.Queue
	timer     timer.Timer
	due       int64 // of the next search; 0: nobody waits
	restUntil int64
	query     uint64
	firstFile int
	imported  bool // locks came from another rank, perhaps with a cycle
	search    *search
}

// New returns a detector. The epoch tells its queries from those of earlier incarnations.
func New(host Host, timers *timer.Queue, epoch wire.Epoch) *Detector {
	return &Detector{Host: host, timers: timers, query: uint64(epoch) << 40}
}

// Schedule asks for a search, because a request has begun to wait.
func (d *Detector) Schedule(now int64) {
	d.due = timer.Earliest(d.due, now+delayNs)
	d.arm()
}

// Imported asks for a search, because locks have arrived with a subtree.
func (d *Detector) Imported(now int64) {
	d.imported = true
	d.Schedule(now)
}

// PeerUp repeats a search whose queries may be lost.
func (d *Detector) PeerUp(now int64) {
	if d.due != 0 {
		d.Schedule(now)
	}
}

func (d *Detector) arm() {
	switch {
	case d.search != nil:
		d.timers.Set(&d.timer, d.search.until)
	case d.due != 0:
		d.timers.Set(&d.timer, max(d.due, d.restUntil))
	default:
		d.timers.Stop(&d.timer)
	}
}

// Tick starts a search that is due, or stops waiting for answers.
func (d *Detector) Tick(now int64) {
	if !d.timer.Due(now) {
		return
	}
	if s := d.search; s != nil {
		s.silent, s.awaited = append(s.silent, s.awaited...), nil
	} else {
		d.due = 0
		if d.imported || len(d.Host.Peers()) > 0 {
			d.start(now)
		}
	}
	d.advance(now)
}

func (d *Detector) start(now int64) {
	s, total, n := newSearch(nil), 0, d.Host.Files()
	for i := range n {
		awaited, size := d.Host.Contention((d.firstFile + i) % n)
		total += size
		for _, o := range awaited {
			s.seek(wire.LockOwner{Client: o.Client, Token: o.Token})
		}
		if len(s.todo) >= maxOwners { // the other files come first next time
			d.firstFile = (d.firstFile + i + 1) % n
			break
		}
	}
	if total > 0 {
		d.search, d.due, d.restUntil = s, now+repeatNs, now+delayNs+restNs*int64(total)
	}
}

// advance continues until the search needs an answer or is over.
func (d *Detector) advance(now int64) {
	for s := d.search; s != nil && len(s.awaited) == 0; s = d.search {
		n := min(len(s.todo), wire.MaxLockOwners)
		if n == 0 || len(s.known) > 2*maxOwners {
			d.conclude(s, now)
			continue
		}
		d.query++
		m := &wire.LocksAsk{Look: d.query, Circle: s.first != nil, Owners: s.todo[:n:n]}
		s.query, s.until, s.todo = d.query, now+patienceNs, s.todo[n:]
		for _, w := range d.Host.Waits(m.Owners) {
			w.local = true
			s.add(w)
		}
		for _, to := range d.Host.Peers() {
			if !slices.Contains(s.silent, to) {
				s.awaited = append(s.awaited, to)
				d.Host.Send(to, m)
			}
		}
	}
	d.arm()
}

func (d *Detector) conclude(s *search, now int64) {
	d.search = nil
	victims := s.victims()
	if s.first == nil && len(victims) > 0 {
		d.search = newSearch(s)
		d.search.silent = s.silent
	}
	for _, w := range victims {
		if s.first == nil {
			d.search.seek(w.Owner)
		} else if w.local && !d.Host.Refuse(w) {
			d.Schedule(now)
		}
	}
}

// OnQuery answers another rank.
func (d *Detector) OnQuery(from wire.Rank, m *wire.LocksAsk, now int64) {
	answer := &wire.LocksSaid{Look: m.Look}
	for _, w := range d.Host.Waits(m.Owners) {
		answer.Waits = append(answer.Waits, w.LockWait)
	}
	if m.Circle && len(answer.Waits) > 0 { // the victim may be here
		d.Schedule(now)
	}
	d.Host.Send(from, answer)
}

// OnAnswer continues the search.
func (d *Detector) OnAnswer(from wire.Rank, m *wire.LocksSaid, now int64) {
	s := d.search
	if s == nil || s.query != m.Look || !slices.Contains(s.awaited, from) {
		return
	}
	s.awaited = slices.DeleteFunc(s.awaited, func(rank wire.Rank) bool { return rank == from })
	for _, w := range m.Waits {
		s.add(&Wait{LockWait: w})
	}
	d.advance(now)
}
