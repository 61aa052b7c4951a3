package filelock

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// What the search for circles of waiting over several ranks asks of one rank's tables (mds/internal/deadlock). A request
// waits only for the grants that conflict with it: an earlier waiter does not delay it for ever (overtake.go).

// Awaited lists the owners of fcntl locks that somebody may wait for: all who are waited for, perhaps a few more.
func (t *Table) Awaited() (out []Owner) {
	s := &t.spaces[0]
	if len(s.wait) == 0 || s.held.len == 0 {
		return nil
	}
	wanted := s.wanted()
	for h := range s.held.all {
		k, _ := slices.BinarySearchFunc(wanted, h.Start, func(w [2]uint64, start uint64) int { return cmp.Compare(w[1], start) })
		if k < len(wanted) && wanted[k][0] <= h.End && (len(out) == 0 || out[len(out)-1] != h.Owner) {
			out = append(out, h.Owner)
		}
	}
	return out
}

// wanted is what anybody is queued for: ranges in order, which do not meet.
func (s *space) wanted() (out [][2]uint64) {
	for i := range s.wait {
		out = append(out, [2]uint64{s.wait[i].Start, s.wait[i].End})
	}
	slices.SortFunc(out, func(a, b [2]uint64) int { return cmp.Compare(a[0], b[0]) })
	n := 0
	for _, w := range out[1:] {
		if w[0] <= out[n][1] {
			out[n][1] = max(out[n][1], w[1])
			continue
		}
		n++
		out[n] = w
	}
	return out[:n+1]
}

// Crowd is how many fcntl locks are held, and awaited.
func (t *Table) Crowd() (held, awaited int) { return t.spaces[0].held.len, len(t.spaces[0].wait) }

// WaitsOf calls fn for each fcntl lock that o is queued for, with what it waits for.
func (g *Graph) WaitsOf(o Owner, fn func(w *Waiter, behind []wire.LockGrant)) {
	for _, at := range g.waits[o] {
		if !at.s.flock && !g.ofd[o] {
			i := at.s.find(at.ticket)
			fn(&at.s.wait[i], at.s.behind(i))
		}
	}
}

// behind lists the grants that must go before the waiter i is served.
func (s *space) behind(i int) (out []wire.LockGrant) {
	seen := map[wire.LockGrant]bool{}
	for h := range s.held.against(&s.wait[i].Held) {
		if clash(h, &s.wait[i].Held) {
			if g := (wire.LockGrant{Owner: h.Owner.wire(), Ticket: h.Ticket}); !seen[g] {
				seen[g] = true
				out = append(out, g)
			}
		}
	}
	return out
}

func (o Owner) wire() wire.LockOwner { return wire.LockOwner{Client: o.Client, Token: o.Token} }
