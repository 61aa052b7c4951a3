package balancer

import (
	"cmp"
	"fmt"
	"slices"
)

// missingLooks is how long a rank must have missed its cache to give directories away.
const missingLooks = 5

// relieveCaches plans to move directories from a rank that misses its cache to ranks that have room
// for them. A cache stays full when it is no longer used, so only directories in use count.
func (s *deal) relieveCaches() {
	i := slices.IndexFunc(s.trees, func(t *tree) bool { return s.b.work[t.number].missing >= missingLooks })
	if i < 0 {
		return
	}
	from, room := s.trees[i], map[*tree]float64{}
	var targets []*tree
	for _, t := range s.trees {
		if !t.Missing && t.Load < full {
			targets = append(targets, t)
			room[t] = 0.9*float64(t.Capacity) - t.entriesInUse()
		}
	}
	fair := from.Load / float64(len(targets)+1)
	for _, n := range from.nodes {
		history := s.b.seen[n.Ino]
		// A few requests a second are enough to miss a cache. They come unevenly, so short rests do not count.
		inUse := history.resting < looks && s.b.look-history.first+1 >= max(missingLooks, s.b.looksToMove(n.Dir))
		matters := n.Names >= from.Capacity/64
		if len(targets) == 0 || !inUse || !matters || n.stays != "" || n.planned || from.then-n.Load < 0.75*fair {
			continue
		}
		to := slices.MaxFunc(targets, func(a, b *tree) int { return cmp.Compare(room[a], room[b]) })
		if room[to] >= float64(n.Names) && to.then+n.Load < 1 {
			room[to] -= float64(n.Names)
			s.add(n, from, to, fmt.Sprintf("rank %d misses its cache, and rank %d has room for the %d entries of %s",
				from.number, to.number, n.Names, n.Path))
			s.p.Moves[len(s.p.Moves)-1].ForCache = true
		}
	}
}

func (t *tree) entriesInUse() (sum float64) {
	for _, n := range t.nodes {
		if n.parent == nil {
			sum += float64(n.Names)
		}
	}
	return sum
}
