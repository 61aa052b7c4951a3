package filelock

import (
	"fmt"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Owner is who holds a lock: a session and the kernel's token within it.
type Owner struct {
	Client uint64
	Token  uint64
}

func (o Owner) String() string { return fmt.Sprintf("c%d/%x", o.Client, o.Token) }

// Held is one granted range. PID tells which owners are of one process.
type Held struct {
	Owner      Owner
	PID        uint32
	Type       wire.LockType // read or write
	Start, End uint64        // End is inclusive
	Ticket     uint64
	Job        string // of the process, for people

	keepExclusive bool // of a request; see wire.FileLock
}

func (h Held) String() string {
	return fmt.Sprintf("%v %s %d-%d", h.Owner, TypeName(h.Type), h.Start, h.End)
}

// Waiter is a request that is queued. Req is the caller's handle for it.
type Waiter struct {
	Held
	Req uint64
}

// TypeName is read or write.
func TypeName(t wire.LockType) string { return [...]string{"none", "read", "write"}[t] }

// Outcome of Lock.
type Outcome uint8

// Outcomes.
const (
	Granted  Outcome = iota
	Conflict         // a held lock is in the way and the request would not wait: EAGAIN
	Queued           // it waits, and will be among the woken of a later call
	Deadlock         // it would wait for itself: EDEADLK
	Full             // its client has as many locks and waiters as it may: ENOLCK
)

func (o Outcome) String() string {
	return [...]string{"granted", "conflict", "queued", "deadlock", "full"}[o]
}

// space is one name space: fcntl's or flock's. wait is sorted by ticket.
type space struct {
	g     *Graph
	held  grants
	wait  []Waiter
	again int       // of wait, those whose owner holds something here too
	hull  [2]uint64 // nobody waits for anything outside of it
	flock bool
	still bool // nothing is granted: see Hold
}

// Table is the locks of one inode.
type Table struct {
	g      *Graph
	spaces [2]space
}

func (t *Table) space(flock bool) *space {
	if flock {
		return &t.spaces[1]
	}
	return &t.spaces[0]
}

// Empty reports whether nothing is held and nobody waits.
func (t *Table) Empty() bool {
	for i := range t.spaces {
		if t.spaces[i].held.len+len(t.spaces[i].wait) > 0 {
			return false
		}
	}
	return true
}

// Holds reports whether the client holds or awaits anything.
func (t *Table) Holds(client uint64) bool {
	for i := range t.spaces {
		s := &t.spaces[i]
		for range s.held.ofClient(client) {
			return true
		}
		if slices.ContainsFunc(s.wait, func(w Waiter) bool { return w.Owner.Client == client }) {
			return true
		}
	}
	return false
}

// Held lists the grants of a name space by start, Waiting its queue: for dumps.
func (t *Table) Held(flock bool) []Held {
	var l []Held
	for h := range t.space(flock).held.overlapping(0, math.MaxUint64, false) {
		l = append(l, *h)
	}
	return l
}

// Waiting is the queue of a name space; a waiter's ticket is its place in it.
func (t *Table) Waiting(flock bool) []Waiter { return t.space(flock).wait }

// Lock asks for a range, or a change of one. ticket is the grant's, or the place in the queue.
// A granted lock may wake others: a downgrade lets readers in.
func (t *Table) Lock(l wire.FileLock, client, req uint64) (out Outcome, ticket uint64, woken []Waiter) {
	s := t.space(l.Flock)
	h := heldOf(l, client)
	if t.g.full(client) && !s.joins(&h) {
		return Full, 0, nil
	}
	if !s.stands() && s.free(&h, 0) && (!l.Wait || s.free(&h, len(s.wait)) || t.g.awaited(processOf(&h))) {
		h.Ticket = t.g.draw()
		s.put(h)
		return Granted, h.Ticket, s.wake()
	}
	// flock's conversion is not atomic, in Linux either: the old lock goes first, else two
	// readers that both want to write would wait for each other for ever.
	if l.Flock && !s.stands() && s.carve(h.Owner, h.Start, h.End) {
		woken = s.wake()
	}
	if !l.Wait {
		return Conflict, 0, append(woken, t.g.rules.refused(s, h)...)
	}
	w := Waiter{Held: h, Req: req}
	if !l.Flock && !l.OFD && t.g.rules.deadlock(s, w) {
		return Deadlock, 0, woken
	}
	w.Ticket = t.g.draw()
	s.enqueue(w)
	t.g.noteOFD(l, w.Owner)
	return Queued, w.Ticket, woken
}

func heldOf(l wire.FileLock, client uint64) Held {
	h := Held{Owner: Owner{client, l.Owner}, PID: l.PID, Type: l.Type, Start: l.Start, End: l.End, Ticket: l.Ticket}
	if len(l.Job) <= wire.MaxJobBytes {
		h.Job = l.Job
	}
	if l.Flock {
		h.Start, h.End = 0, EOF
	} else {
		h.keepExclusive = l.KeepExclusive
	}
	return h
}

// EOF as the end of a range means: to the end of the file, however long it grows.
const EOF = 1<<63 - 1

// Unlock drops what the owner holds of the range and returns who is granted now. It is refused
// where it would leave a client that has all it may with one range more.
func (t *Table) Unlock(l wire.FileLock, client uint64) (woken []Waiter, full bool) {
	h := heldOf(l, client)
	s := t.space(l.Flock)
	if t.g.full(client) && s.splits(h.Owner, h.Start, h.End) {
		return nil, true
	}
	if !s.carve(h.Owner, h.Start, h.End) {
		return nil, false
	}
	return t.g.rules.unlocked(s), false
}

// Cancel removes a waiter by the request that queued it and its place. When it is no longer queued
// it was answered, and its answer holds.
func (t *Table) Cancel(client, req, ticket uint64) (Waiter, bool, []Waiter) {
	for i := range t.spaces {
		s := &t.spaces[i]
		if j := s.find(ticket); j < len(s.wait) && s.wait[j].Ticket == ticket && s.wait[j].Owner.Client == client && s.wait[j].Req == req {
			w := s.dequeue(j)
			return w, true, s.wake() // those queued behind it may go
		}
	}
	return Waiter{}, false, nil
}

// UnlockOwner drops everything one owner holds in a name space: the close of a descriptor.
// What it waits for goes too; dropped are those waiters.
func (t *Table) UnlockOwner(o Owner, flock bool) (woken, dropped []Waiter) {
	s := t.space(flock)
	dropped = s.drop(o, func(h *Held) bool { return h.Owner == o })
	return s.wake(), dropped
}

// DropClient forgets a session: closed, or evicted and fenced.
func (t *Table) DropClient(client uint64) (woken, dropped []Waiter) {
	for i := range t.spaces {
		dropped = append(dropped, t.spaces[i].drop(Owner{Client: client}, func(h *Held) bool { return h.Owner.Client == client })...)
		woken = append(woken, t.spaces[i].wake()...)
	}
	return woken, dropped
}

// drop removes the grants and waiters of consecutive owners, the first of which is first.
func (s *space) drop(first Owner, gone func(*Held) bool) (dropped []Waiter) {
	stay := s.wait[:0:0]
	for _, w := range s.wait {
		if !gone(&w.Held) {
			stay = append(stay, w)
			continue
		}
		dropped = append(dropped, w)
		s.g.remove(s, &w)
	}
	s.wait = stay
	if len(stay) == 0 {
		s.wait = nil
	}
	var held []*Held
	for h := range s.held.from(first, 0) {
		if !gone(h) {
			break
		}
		held = append(held, h)
	}
	s.g.looked += len(held)
	for _, h := range held {
		s.remove(h)
	}
	s.again = 0
	for i := range s.wait {
		if s.holds(s.wait[i].Owner) {
			s.again++
		}
	}
	return dropped
}

// Test is F_GETLK: the grant with the lowest start that would stand in the way.
func (t *Table) Test(l wire.FileLock, client uint64) (first Held, found bool) {
	return t.g.rules.test(t.space(l.Flock), heldOf(l, client))
}

func (s *space) test(h Held) (first Held, found bool) {
	for o := range s.candidates(&h) {
		if s.clash(o, &h) {
			return *o, true
		}
	}
	return first, false
}

// Blocked calls fn for the waiters of whom a grant of the client is in the way, for each grant in
// the order of the queue until fn says that it is enough.
func (t *Table) Blocked(client uint64, fn func(*Waiter) (enough bool)) {
	for i := range t.spaces {
		s := &t.spaces[i]
		for h := range s.held.ofClient(client) {
			if len(s.wait) == 0 {
				break
			}
			for j := range s.wait {
				if clash(h, &s.wait[j].Held) && fn(&s.wait[j]) {
					break
				}
			}
		}
	}
}

// Holders calls fn for the client of each grant that is in the way of l.
func (t *Table) Holders(l wire.FileLock, client uint64, fn func(client uint64)) {
	h := heldOf(l, client)
	s := t.space(l.Flock)
	for o := range s.held.against(&h) {
		if t.g.looked++; clash(o, &h) {
			fn(o.Owner.Client)
		}
	}
}

// Check walks the table: no two grants clash, one owner's ranges do not overlap, the queue is
// in ticket order and nobody in it could be served.
func (t *Table) Check() error { return t.g.rules.check(t) }

func (t *Table) check() error {
	for i := range t.spaces {
		if err := t.spaces[i].check(); err != nil {
			return err
		}
	}
	return nil
}

func (s *space) check() error {
	again := 0
	for a := range s.wait {
		if s.holds(s.wait[a].Owner) {
			again++
		}
	}
	if again != s.again {
		return fmt.Errorf("filelock: %d waiters are counted whose owners hold something, there are %d", s.again, again)
	}
	held := slices.Collect(s.held.all)
	for a, h := range held {
		if h.Start > h.End {
			return fmt.Errorf("filelock: empty range %v", *h)
		}
		for _, o := range held[:a] {
			if clash(h, o) || h.Owner == o.Owner && overlap(h, o) {
				return fmt.Errorf("filelock: %v beside %v", *h, *o)
			}
		}
	}
	for a := range s.wait {
		if a > 0 && s.wait[a-1].Ticket >= s.wait[a].Ticket {
			return fmt.Errorf("filelock: queue out of order at %v", s.wait[a].Held)
		}
		if !s.stands() && s.free(&s.wait[a].Held, a) {
			return fmt.Errorf("filelock: %v waits for nobody", s.wait[a].Held)
		}
	}
	return nil
}

// Len counts the grants and the waiters.
func (t *Table) Len() int {
	return t.spaces[0].held.len + len(t.spaces[0].wait) + t.spaces[1].held.len + len(t.spaces[1].wait)
}
