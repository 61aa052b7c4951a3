package caps

import (
	"container/heap"
	"iter"
	"slices"
)

// Thousands of clients may have caps on one inode, but those caps are in only a few different states.
// So a large ledger keeps its records in groups of equal state, and a question about all clients asks
// a few members of each group.

const (
	// few is the most records that a ledger keeps without groups.
	few = 4
	// sampled members stand for a group. No question counts further than the question of Turns.
	sampled = maxStriders + 1
)

// state is what the members of a group have in common.
type state struct {
	issued, pending, wanted Bits
	stale, opening          bool
	mapped, stores          bool
	asked                   bool // they queue for turns
	shown                   bool // a message has named their caps
}

func (r *Record) state() state {
	return state{issued: r.Issued, pending: r.Pending, wanted: r.Wanted, stale: r.Stale, opening: r.Opening,
		mapped: r.Mapped, stores: r.Stores, asked: r.asked != 0, shown: r.IssueSeq != 0 || r.Issued != 0}
}

// A group is the records of one state. Its members are a heap by their place in the queue for turns,
// so a sample includes the first two askers.
type group struct {
	state   state
	crowd   *crowd
	members []*Record
}

func (g *group) Len() int           { return len(g.members) }
func (g *group) Less(i, j int) bool { return g.members[i].asked < g.members[j].asked }

func (g *group) Swap(i, j int) {
	m := g.members
	m[i], m[j] = m[j], m[i]
	m[i].place, m[j].place = int32(i), int32(j)
}

func (g *group) Push(x any) {
	r := x.(*Record)
	r.group = g
	r.place = int32(len(g.members))
	g.members = append(g.members, r)
}

func (g *group) Pop() any {
	last := len(g.members) - 1
	r := g.members[last]
	r.group = nil
	g.members = slices.Delete(g.members, last, last+1)
	return r
}

// A crowd is the groups of one ledger. No group is empty.
type crowd struct {
	groups    []*group
	sample    []*Record // empty after a change
	lastAsked uint32
}

func (c *crowd) add(r *Record) {
	state := r.state()
	i := slices.IndexFunc(c.groups, func(g *group) bool { return g.state == state })
	if i < 0 {
		i = len(c.groups)
		c.groups = append(c.groups, &group{state: state, crowd: c})
	}
	heap.Push(c.groups[i], r)
	c.lastAsked = max(c.lastAsked, r.asked)
	c.sample = c.sample[:0]
}

func (c *crowd) remove(r *Record) {
	g := r.group
	heap.Remove(g, int(r.place))
	if g.Len() == 0 {
		c.groups = slices.DeleteFunc(c.groups, func(other *group) bool { return other == g })
	}
	c.sample = c.sample[:0]
}

// regroup moves r to the group of its present state. Every change of that state ends here.
func (r *Record) regroup() {
	if g := r.group; g != nil && g.state != r.state() {
		g.crowd.remove(r)
		g.crowd.add(r)
	}
}

// crowd returns nil for a ledger without groups. A field would put inodes in a larger size class.
func (l *Ledger) crowd() *crowd {
	if len(l.recs) == 0 || l.recs[0].group == nil {
		return nil
	}
	return l.recs[0].group.crowd
}

// Sample returns records that stand for all: five of each state, or as many as there are. So it has
// a record that meets a condition on Issued, Pending, Wanted, Stale, Opening, Mapped and Stores if the
// ledger has such a record, even if four clients are excepted. The slice is valid until a record changes.
func (l *Ledger) Sample() []*Record {
	c := l.crowd()
	if c == nil {
		return l.recs
	}
	if len(c.sample) == 0 {
		for _, g := range c.groups {
			c.sample = append(c.sample, g.members[:min(g.Len(), sampled)]...)
		}
	}
	return c.sample
}

// Groups yields all records, in lists whose members agree in the fields that Sample names. The loop
// must change neither a list nor a record.
func (l *Ledger) Groups() iter.Seq[[]*Record] {
	return func(yield func([]*Record) bool) {
		c := l.crowd()
		if c == nil {
			for i := 0; i < len(l.recs) && yield(l.recs[i:i+1]); i++ {
			}
			return
		}
		for i := 0; i < len(c.groups) && yield(c.groups[i].members); i++ {
		}
	}
}
