package filelock

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// Graph joins the tables of a rank: who waits where, how much each client has, and the
// counter of tickets. It answers whether a new waiter would close a circle of waiting (fcntl
// only: EDEADLK).
type Graph struct {
	waits  map[Owner][]place
	ofd    map[Owner]bool             // of waits: see noteOFD
	has    map[process]map[*space]int // how many ranges it holds in each space
	count  map[uint64]int             // ranges held and waiters, by client
	limit  int                        // of count; 0: none
	ticket uint64                     // the last one given out
	last   uint64                     // the highest there is
	base   uint64                     // those of earlier incarnations are not above it
	frozen bool
	looked int // comparisons of one range with another so far: what a long queue costs (tests)
	taken  int // of looked, what TakeWork has returned
	rules  rules
}

// place is where a waiter is.
type place struct {
	s      *space
	ticket uint64
}

// noteOFD leaves an owner that waits for an OFD lock out of deadlock detection, as Linux does.
func (g *Graph) noteOFD(l wire.FileLock, o Owner) {
	if l.OFD {
		g.ofd[o] = true
	}
}

// ticketBits is how many tickets one incarnation of a rank has.
const ticketBits = 40

// NewGraph is an empty graph whose tickets are above every one of an earlier epoch: the upper
// bits are the epoch of the map that made this rank's incarnation, which only rises and is
// durable at the monitors. So tickets rise over failovers without a journal write. limit is
// how many ranges and waiters one client may have, 0 for any number. bugs are seeded bugs in a
// cluster that is to have them.
func NewGraph(epoch wire.Epoch, limit int, bugs wrong.Set) *Graph {
	base := uint64(epoch) << ticketBits
	return &Graph{waits: map[Owner][]place{}, ofd: map[Owner]bool{}, has: map[process]map[*space]int{}, count: map[uint64]int{}, limit: limit, ticket: base, base: base, last: base + 1<<ticketBits - 1, rules: standardRules().withBugs(bugs)}
}

// draw is the next ticket. After 2^40 (a year of 30 000 a second) the rank must start anew.
func (g *Graph) draw() uint64 {
	must.Holdf(g.ticket < g.last, "filelock: ticket %d is the last one of this epoch", g.ticket)
	g.ticket++
	return g.ticket
}

// NewTable is an empty table that belongs to the graph.
func (g *Graph) NewTable() *Table {
	t := &Table{g: g}
	t.spaces[0].g, t.spaces[1].g, t.spaces[1].flock = g, g, true
	return t
}

// full reports whether the client has as much as it may.
func (g *Graph) full(client uint64) bool { return g.limit > 0 && g.count[client] >= g.limit }

// counted notes that an owner has n ranges or waiters more.
func (g *Graph) counted(o Owner, n int) {
	if c := g.count[o.Client] + n; c != 0 {
		g.count[o.Client] = c
	} else {
		delete(g.count, o.Client)
	}
}

func (g *Graph) add(s *space, w *Waiter) {
	g.waits[w.Owner] = append(g.waits[w.Owner], place{s, w.Ticket})
	g.counted(w.Owner, 1)
}

func (g *Graph) remove(s *space, w *Waiter) {
	l := g.waits[w.Owner]
	i := slices.Index(l, place{s, w.Ticket})
	must.Holdf(i >= 0, "filelock: %v waits and the graph does not know it", w.Held)
	g.counted(w.Owner, -1)
	if len(l) == 1 {
		delete(g.waits, w.Owner)
		delete(g.ofd, w.Owner)
		return
	}
	g.waits[w.Owner] = slices.Delete(l, i, i+1)
}

// deadlock searches from the holders that w would wait for, over the holders that those wait for,
// in any file, for w's own owner. Waiting behind another waiter does not count: see overtake.go.
func (g *Graph) deadlock(s *space, w *Waiter) (found bool) {
	seen := map[Owner]bool{}
	var todo []Owner
	visit := func(o Owner) bool {
		if found = o == w.Owner; len(g.waits[o]) > 0 && !seen[o] {
			seen[o] = true
			todo = append(todo, o)
		}
		return found
	}
	s.inTheWay(&w.Held, 0, visit)
	for len(todo) > 0 && !found {
		o := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, at := range g.waits[o] {
			if !at.s.flock && !g.ofd[o] && !found {
				at.s.inTheWay(&at.s.wait[at.s.find(at.ticket)].Held, 0, visit)
			}
		}
	}
	return found
}

// Count returns how many ranges and waiters a client has in all tables.
func (g *Graph) Count(client uint64) int { return g.count[client] }

// TakeWork returns how many ranges and waiters were looked at since its last call.
func (g *Graph) TakeWork() int {
	n := g.looked - g.taken
	g.taken = g.looked
	return n
}
