package why

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Cause is a party at which chains of waits end.
type Cause struct {
	Party   string   // osd.1, rank 0, monitors, a client's host:mountpoint, or a local mountpoint
	What    string   // the end of the oldest chain
	Do      string   // may be empty
	Oldest  *Link    // the start of that chain
	Victims []string // the other parties on the chains, in order
}

// partyOf returns "" for a link that only adds detail to the one before it, such as a process or a PG.
func partyOf(l *Link) string {
	first, rest, _ := strings.Cut(l.At, " ")
	switch role, _, _ := strings.Cut(first, "."); {
	case l.At == "the monitors":
		return "monitors"
	case first == "mount", first == "mds":
		return rest
	case first == "client":
		host, _, _ := strings.Cut(rest, " (pid ")
		return host
	case role == "osd", role == "mds", role == "mon":
		return first
	}
	return ""
}

// causesOf groups the ends of chains by party. An end that merely queues behind other work, or is reached
// through an operation that has just begun, counts only if there is no better explanation.
func causesOf(chains []*Link) []Cause {
	primary, secondary := causeSet{}, causeSet{}
	var follow func(path []*Link)
	follow = func(path []*Link) {
		end := path[len(path)-1]
		if end.paced {
			return
		}
		for _, next := range end.On {
			follow(append(path, next))
		}
		switch {
		case len(end.On) > 0:
		case end.secondary, slices.ContainsFunc(path[1:], isFreshObjectOp):
			secondary.add(path)
		default:
			primary.add(path)
		}
	}
	for _, l := range chains {
		follow([]*Link{l})
	}
	if len(primary) == 0 {
		return secondary.sorted()
	}
	return primary.sorted()
}

func isFreshObjectOp(l *Link) bool { return strings.HasPrefix(l.At, "pg ") && l.SinceMs < longOpMs }

// causeSet holds causes by party.
type causeSet map[string]Cause

// add takes one path from the start of a chain to an end.
func (set causeSet) add(path []*Link) {
	last := len(path) - 1
	for last > 0 && partyOf(path[last]) == "" {
		last--
	}
	party := partyOf(path[last])
	c, known := set[party]
	if !known || path[0].SinceMs > c.Oldest.SinceMs {
		c = Cause{Party: party, Oldest: path[0], Victims: c.Victims}
		var texts []string
		for _, l := range path[last:] {
			texts = append(texts, l.At+": "+l.What)
			c.Do = cmp.Or(l.Do, c.Do)
		}
		c.What = strings.Join(texts, "; ")
	}
	for _, l := range path[:last] {
		victim := partyOf(l)
		if i, listed := slices.BinarySearch(c.Victims, victim); !listed && victim != "" && victim != party {
			c.Victims = slices.Insert(c.Victims, i, victim)
		}
	}
	set[party] = c
}

func (set causeSet) sorted() []Cause {
	return slices.SortedFunc(maps.Values(set), func(a, b Cause) int {
		return cmp.Or(cmp.Compare(len(b.Victims), len(a.Victims)), cmp.Compare(b.Oldest.SinceMs, a.Oldest.SinceMs), cmp.Compare(a.Party, b.Party))
	})
}
