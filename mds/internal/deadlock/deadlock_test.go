package deadlock

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Two owners that take turns at two files can both be seen waiting, even twice, but with new tickets.
func TestWaitsThatTakeTurnsAreNoCycle(t *testing.T) {
	a, b := wire.LockOwner{Client: 1, Token: 1}, wire.LockOwner{Client: 2, Token: 1}
	see := func(before *search, ticketA, ticketB, grantA, grantB uint64) *search {
		l := newSearch(before)
		l.add(&Wait{LockWait: wire.LockWait{Owner: a, Ticket: ticketA, Behind: []wire.LockGrant{{Owner: b, Ticket: grantB}}}})
		l.add(&Wait{LockWait: wire.LockWait{Owner: b, Ticket: ticketB, Behind: []wire.LockGrant{{Owner: a, Ticket: grantA}}}})
		return l
	}
	first := see(nil, 1, 2, 3, 4)
	for _, c := range []struct {
		name    string
		again   *search
		victims int
	}{
		{"the first search sees a cycle", first, 1},
		{"so does the second", see(first, 1, 2, 3, 4), 1},
		{"a waits anew", see(first, 9, 2, 3, 4), 0},
		{"b waits anew", see(first, 1, 9, 3, 4), 0},
		{"a has another lock now", see(first, 1, 2, 9, 4), 0},
		{"b has another lock now", see(first, 1, 2, 3, 9), 0},
	} {
		if n := len(c.again.victims()); n != c.victims {
			t.Errorf("%s: %d are refused, want %d", c.name, n, c.victims)
		}
	}
}
func TestLongChainsOfWaits(t *testing.T) {
	const n = 30_000
	l := newSearch(nil)
	wait := func(i, on int) {
		l.add(&Wait{LockWait: wire.LockWait{Owner: wire.LockOwner{Client: uint64(i)}, Ticket: uint64(i), Since: wire.Time{Sec: int64(i)},
			Behind: []wire.LockGrant{{Owner: wire.LockOwner{Client: uint64(on)}, Ticket: 1}}}})
	}
	for i := range n {
		wait(i, i+1)
	}
	if blocked := l.blocked(); len(blocked) > 0 {
		t.Fatalf("%d of a chain are taken for blocked", len(blocked))
	}
	l = newSearch(nil)
	wait(1, 2)
	wait(2, 1)
	wait(3, 1)
	wait(4, 3)
	if v := l.victims(); len(v) != 1 || v[0].Ticket != 2 {
		t.Fatalf("refused: %v", v)
	}
}

// rank is one of two. Owner id waits there for the other owner.
type rank struct {
	*Detector
	id      uint64
	sent    []wire.Message
	refused bool
}

func (r *rank) Files() int { return 1 }
func (r *rank) Contention(int) ([]filelock.Owner, int) {
	return []filelock.Owner{{Client: 1 - r.id}}, 2
}
func (r *rank) Peers() []wire.Rank               { return []wire.Rank{wire.Rank(1 - r.id)} }
func (r *rank) Send(_ wire.Rank, m wire.Message) { r.sent = append(r.sent, m) }

func (r *rank) Refuse(*Wait) bool {
	r.refused = true
	return true
}

func (r *rank) Waits(owners []wire.LockOwner) []*Wait {
	w := wire.LockWait{Owner: wire.LockOwner{Client: r.id}, Since: wire.Time{Sec: int64(r.id)},
		Behind: []wire.LockGrant{{Owner: wire.LockOwner{Client: 1 - r.id}}}}
	if r.refused || !slices.Contains(owners, w.Owner) {
		return nil
	}
	return []*Wait{{LockWait: w}}
}

func TestLatestWaiterIsRefusedByItsOwnRank(t *testing.T) {
	var ticks timer.Queue
	ranks := []*rank{{id: 0}, {id: 1}}
	for _, r := range ranks {
		r.Detector = New(r, &ticks, 1)
	}
	ranks[0].Schedule(1)
	for i, r := range ranks {
		peer, now := ranks[1-i], ticks.Next()
		r.Tick(now)
		for ; len(r.sent) > 0; r.sent, peer.sent = r.sent[1:], nil {
			peer.OnQuery(wire.Rank(r.id), r.sent[0].(*wire.LocksAsk), now)
			r.OnAnswer(wire.Rank(peer.id), peer.sent[0].(*wire.LocksSaid), now)
		}
	}
	if ranks[0].refused || !ranks[1].refused {
		t.Errorf("refused at rank 0: %v, at rank 1: %v", ranks[0].refused, ranks[1].refused)
	}
}
