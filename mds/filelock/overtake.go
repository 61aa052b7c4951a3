package filelock

import "github.com/capstan-fs/capstan/wire"

// A blocking request that no held lock conflicts with yields to earlier waiters that it conflicts
// with, so that readers do not starve a writer. Linux would grant it at once, so yielding must
// never make a cycle. Every cycle through a yielding request passes a lock that a yielding process
// holds and that somebody waits for: such a process does not yield. The caller ends cycles that
// the graph cannot see (other ranks, pipes, child processes) with a time limit.

// process groups the owners that block together: each flock and OFD lock has an owner of its own.
type process struct {
	client uint64
	pid    uint32
	token  uint64 // only when the pid is unknown
}

func processOf(h *Held) process {
	if h.PID == 0 {
		return process{client: h.Owner.Client, token: h.Owner.Token}
	}
	return process{client: h.Owner.Client, pid: h.PID}
}

// countHeld notes that p holds n more ranges in s.
func (g *Graph) countHeld(p process, s *space, n int) {
	spaces := g.has[p]
	if spaces == nil {
		spaces = map[*space]int{}
		g.has[p] = spaces
	}
	if spaces[s] += n; spaces[s] == 0 {
		delete(spaces, s)
	}
	if len(spaces) == 0 {
		delete(g.has, p)
	}
}

// awaited reports whether p holds a lock that somebody waits for.
func (g *Graph) awaited(p process) bool {
	for s := range g.has[p] {
		if len(s.wait) == 0 {
			continue
		}
		for h := range s.held.overlapping(s.hull[0], s.hull[1], false) {
			if processOf(h) != p {
				continue
			}
			for k := range s.wait {
				if clash(h, &s.wait[k].Held) {
					return true
				}
			}
		}
	}
	return false
}

// MayYield reports, in constant time, whether a waiter may be yielding.
func (t *Table) MayYield() bool { return t.spaces[0].mayYield() || t.spaces[1].mayYield() }

func (s *space) mayYield() bool {
	if len(s.wait) < 2 || s.stands() {
		return false
	}
	if s.held.len != 1 {
		return true
	}
	h := s.held.byStart.held
	return h.Type != wire.LockWrite || h.Start > s.hull[0] || h.End < s.hull[1]
}

// Overtake grants the yielding waiters that may be in a cycle, and asks expired about each other
// one. cost is the number of waiters and ranges looked at.
func (t *Table) Overtake(expired func(*Waiter) bool) (woken []Waiter, cost int) {
	return t.g.rules.overtake(t, expired)
}

func (t *Table) overtake(expired func(*Waiter) bool) (woken []Waiter, cost int) {
	looked := t.g.looked
	for k := range t.spaces {
		s := &t.spaces[k]
		if !s.mayYield() {
			continue
		}
		cost += len(s.wait)
		for i := 0; i < len(s.wait); {
			if w := &s.wait[i]; s.free(&w.Held, 0) && (t.g.awaited(processOf(&w.Held)) || expired(w)) {
				woken = append(woken, s.grant(i))
			} else {
				i++
			}
		}
		woken = append(woken, s.wake()...)
	}
	return woken, cost + t.g.looked - looked
}
