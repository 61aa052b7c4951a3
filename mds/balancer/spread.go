package balancer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// A directory in which many clients change names makes any rank as busy as the one that has it. Where more of them wait than a rank's
// fair share, ranks get parts of its names. They are asked of all of them when somebody looks at the directory's size and
// times, and who is alone in a directory would know all its names: so it takes several clients, and a rank that has no time.

const (
	atLeast = 2   // times the minimum of a busy rank one must have to do whose names are divided
	maxOver = 128 // ranks that have one directory together
)

// crowd is a directory that may be divided.
type crowd struct {
	at   *tree
	dir  *node
	load float64 // that its fragments would take along
	why  string
	// shares is how many ranks it deserves; 0: as many as its clients do.
	shares float64
}

// divide plans to let ranks with time have the names of crowded directories: as many for each as it has fair shares of all clients
// that wait. stays is why one stays whole that should not.
func (s *deal) divide() (stays string) {
	if s.b.cfg.Spread == 0 {
		return ""
	}
	crowds, free, fair, stays := s.crowds()
	home := map[*tree]bool{} // ranks that keep a part of one: one is enough
	for _, c := range crowds {
		from := c.at.number
		var over []wire.Rank
		if !home[c.at] {
			over = append(over, from)
		}
		n := min(int(math.Round(cmp.Or(c.shares, float64(c.dir.Users)/fair))), maxOver) - len(over)
		if n < 1 || len(over)+min(n, len(free)) < 2 || c.dir.planned {
			continue
		}
		for ; n > 0 && len(free) > 0; n-- {
			over, free = append(over, free[0].number), free[1:]
		}
		home[c.at] = true
		c.dir.plan()
		c.at.then -= c.load
		for _, r := range over {
			s.tree(r).then += c.load / float64(len(over))
		}
		s.p.Moves = append(s.p.Moves, Move{Ino: c.dir.Ino, Path: c.dir.Path, From: from, To: from, Over: over, Load: c.load,
			Why: fmt.Sprintf("rank %d works %s of the time, and %s: %s get a part of them each", from, share(c.at.Load), c.why, Ranks(over))})
	}
	return stays
}

// crowds lists the directories of ranks without time that could be divided, the one with most clients first; the ranks with time, the
// idlest first; and how many clients a rank should have. stays is why the first that could be one is none. That it was moved lately
// is no reason: it stays where it is.
func (s *deal) crowds() (list []crowd, free []*tree, fair float64, stays string) {
	users, busy, top := 0, 0, slices.MaxFunc(s.trees, byPlannedLoad).Load
	for _, t := range s.trees {
		if t.Load < max(s.b.cfg.MinLoad, top/2) {
			free = append(free, t)
			continue
		}
		if t.Load < atLeast*s.b.cfg.MinLoad || !s.steady(t) {
			continue
		}
		before := users
		for _, d := range t.nodes {
			why := s.staysWhole(d)
			if why == "" {
				users += d.Users
			}
			switch c, crowded := s.crowdIn(t, d); {
			case !crowded:
			case why == "":
				list = append(list, c)
			case stays == "":
				stays = fmt.Sprintf("rank %d works %s of the time, %s, and ranks could have them together, but %s", t.number, share(t.Load), c.why, why)
			}
		}
		if users > before {
			busy++ // else what it does stays there
		}
	}
	slices.SortStableFunc(list, func(x, y crowd) int { return cmp.Compare(y.dir.Users, x.dir.Users) })
	slices.SortStableFunc(free, byPlannedLoad)
	return list, free, max(1, float64(users)/float64(max(busy+len(free), 1))), stays
}

// staysWhole says why a directory must not be divided, or divided further.
func (s *deal) staysWhole(d *node) string {
	switch h := s.b.held[d.Ino]; {
	case d.Fragment:
		return "it is a fragment of another rank's directory"
	case d.Stays != "" && !d.Distributed:
		return d.Stays
	case h != nil && h.names && s.mono < h.until:
		return h.why
	}
	return ""
}

// crowdIn reports whether many clients change the entries of d, or very many of its subdirectories.
// Those go along with the fragments, which takes a few moves however many they are.
func (s *deal) crowdIn(t *tree, d *node) (c crowd, crowded bool) {
	if !d.lasting || mostlyRead(d.Dir) || d.Load < s.b.least(t.Rank) {
		return c, false
	}
	c = crowd{at: t, dir: d, load: d.Load}
	if d.Users >= s.b.cfg.Spread && 2*d.Own >= d.Load {
		c.why = fmt.Sprintf("about %d clients change names of %s", d.Users, d.Path)
		return c, true
	}
	const many = 64
	small, scattered := t.Load/float64(max(many, 16*len(s.trees))), d.Load-d.Own
	for _, child := range d.children {
		seldomUsed := !child.lasting && len(d.children) >= many // its last request makes it look large
		if child.Load >= small && !seldomUsed || child.Stays != "" {
			scattered -= child.Load
		}
	}
	c.shares = d.Load / s.mean
	if t.Load > full { // its clients would ask for more, while the other ranks only answer their lookups
		c.shares = max(c.shares, float64(len(s.trees))*d.Load/t.Load)
	}
	c.why = "clients change very many subdirectories of " + d.Path
	scattered += min(d.Own, scattered) // the lookups of those subdirectories go along too
	return c, d.SeveralWriters && scattered > 0.6*d.Load && d.Load > t.Load/4 && !s.b.tooLarge(d.Dir)
}

// Ranks lists some for people.
func Ranks(list []wire.Rank) string {
	if len(list) == 1 {
		return fmt.Sprintf("rank %d", list[0])
	}
	var out []string
	for _, r := range slices.Sorted(slices.Values(list)) {
		out = append(out, fmt.Sprint(r))
	}
	return "ranks " + strings.Join(out[:len(out)-1], ", ") + " and " + out[len(out)-1]
}
