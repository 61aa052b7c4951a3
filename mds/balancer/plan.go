package balancer

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Move is one directory that goes to another rank, or whose names do.
type Move struct {
	Ino  wire.Ino    `json:"ino"`
	Path string      `json:"path"`
	From wire.Rank   `json:"from"`
	To   wire.Rank   `json:"to"`
	Over []wire.Rank `json:"over,omitempty"` // it stays, and these ranks have its names together (spread.go)
	Load float64     `json:"load"`
	Why  string      `json:"why"`
	End  string      `json:"end"` // moved, or why not; empty: on its way

	ForCache bool `json:"for_cache,omitempty"` // it goes where it can be cached
}

// Plan is some moves that are made, measured and perhaps taken back together.
type Plan struct {
	Number   int       `json:"number"`
	At       wire.Time `json:"at"`
	Why      string    `json:"why"`
	Moves    []Move    `json:"moves"`
	Before   float64   `json:"before"`   // load of the busiest rank of those it is about …
	After    float64   `json:"after"`    // … as it should be then
	Measured float64   `json:"measured"` // how much less busy it is, 0 to 1, than it would be without the plan
	Undoes   int       `json:"undoes"`   // the plan that this one takes back; 0: none
	Outcome  string    `json:"outcome"`

	began     int64
	did       [2]float64 // the requests of those ranks in the last two looks
	byUpdates bool       // did counts only those that change something
	above     []wire.Ino // the ancestors of what it moves
}

// Gain is how much less busy the busiest rank should become, 0 to 1.
func (p *Plan) Gain() float64 { return 1 - p.After/p.Before }

// ranksOf lists whom a plan is about.
func (p *Plan) ranksOf() (list []wire.Rank) {
	for _, m := range p.Moves {
		for _, r := range append([]wire.Rank{m.From, m.To}, m.Over...) {
			if !slices.Contains(list, r) {
				list = append(list, r)
			}
		}
	}
	slices.Sort(list)
	return list
}

const (
	maxMoves  = 512    // of one plan
	manyNames = 20_000 // below a directory: the ones in it are taken rather, which freeze for a shorter time
	same      = 0.9    // so much of the best will do, when the directory is the higher one
)

// full is a rank whose load says only how much it can do: who waits there for an answer would ask for more. What a plan leaves it
// will come to more than it was, so the plan goes on until all ranks have the same.
const full = 0.6

// deal is a plan being made.
type deal struct {
	b       *Balancer
	mono    int64
	trees   []*tree
	mean    float64
	busiest float64 // load, before the plan
	p       *Plan
}

func (b *Balancer) newDeal(mono int64, ranks []Rank) *deal {
	s := &deal{b: b, mono: mono, p: &Plan{}}
	for i := range ranks {
		s.trees = append(s.trees, b.treeOf(&ranks[i], mono))
		s.mean += s.trees[i].then / float64(len(ranks))
		s.busiest = max(s.busiest, s.trees[i].then)
	}
	return s
}

// choose finds what makes the busiest ranks less busy: directories with too many clients for one rank are divided over ranks that have
// time, others go there. nil with the reason when nothing is worth it.
func (b *Balancer) choose(mono int64, ranks []Rank) (*Plan, string) {
	if len(ranks) < 2 {
		return nil, "there is one rank"
	}
	s := b.newDeal(mono, ranks)
	stays := s.divide()
	why := s.move()
	why = cmp.Or(s.dropSmallGains(), stays, why)
	if len(s.p.Moves) == 0 && slices.ContainsFunc(ranks, func(r Rank) bool { return r.Missing }) {
		s = b.newDeal(mono, ranks)
		s.relieveCaches()
	}
	p := s.p
	if len(p.Moves) == 0 {
		return nil, why
	}
	var load, changes float64
	for _, r := range p.ranksOf() {
		t := s.tree(r)
		p.Before, p.After = max(p.Before, t.Load), max(p.After, t.then)
		load, changes = load+t.Load, changes+t.Changes
	}
	p.byUpdates = p.divides() || 4*changes > load
	p.did = b.did(p)
	p.Why = p.why()
	return p, ""
}

func (s *deal) tree(r wire.Rank) *tree {
	return s.trees[slices.IndexFunc(s.trees, func(t *tree) bool { return t.number == r })]
}

func (s *deal) add(n *node, from, to *tree, why string) {
	for up := n.parent; up != nil && !up.planned; up = up.parent {
		s.p.above = append(s.p.above, up.Ino)
	}
	n.plan()
	from.then -= n.Load
	to.then += n.Load
	s.p.Moves = append(s.p.Moves, Move{Ino: n.Ino, Path: n.Path, From: from.number, To: to.number, Load: n.Load, Why: why})
}

// dropSmallGains removes the moves from ranks that they would hardly relieve, and says so. A rank with
// more small directories than it reports needs several plans, of which each gains little.
func (s *deal) dropSmallGains() (why string) {
	const manyMoves = 16
	moves := map[wire.Rank]int{}
	for _, m := range s.p.Moves {
		moves[m.From]++
	}
	for _, t := range s.trees {
		count, gain := moves[t.number], 1-t.then/t.Load
		if count == 0 || gain >= s.b.cfg.MinGain || t.scattered && count >= manyMoves && s.mean < (1-s.b.cfg.MinGain)*t.Load {
			continue
		}
		why = fmt.Sprintf("the load is even enough: the best plan would make rank %d %s less busy, and a move is worth it from %s on",
			t.number, share(gain), share(s.b.cfg.MinGain))
		s.p.Moves = slices.DeleteFunc(s.p.Moves, func(m Move) bool { return m.From == t.number })
	}
	return why
}

func byPlannedLoad(a, b *tree) int { return cmp.Compare(a.then, b.then) }

// move plans to let the busiest rank give the idlest a directory, again and again. why it ends.
func (s *deal) move() (why string) {
	givers := slices.Clone(s.trees)
	for len(s.p.Moves) < maxMoves && len(givers) > 0 {
		from, to := slices.MaxFunc(givers, byPlannedLoad), slices.MinFunc(s.trees, byPlannedLoad)
		n, whyNot := s.next(from, to)
		if n == nil {
			why = cmp.Or(why, whyNot)
			givers = slices.DeleteFunc(givers, func(t *tree) bool { return t == from })
			continue
		}
		s.add(n, from, to, fmt.Sprintf("rank %d works %s of the time and rank %d %s; %s takes %s",
			from.number, share(from.Load), to.number, share(to.Load), n.Path, share(n.Load)))
	}
	return why
}

// next returns the directory that one rank should give another, or why there is none.
func (s *deal) next(from, to *tree) (*node, string) {
	most, least, enough := from.then, to.then, s.b.cfg.MinLoad
	if from.Load > max(full, enough) {
		enough = 0
	}
	switch {
	case most < enough:
		return nil, fmt.Sprintf("no rank is busy: the busiest, %d, works %s of the time, and below %s there is nothing to gain",
			from.number, share(most), share(enough))
	case most-least < s.b.cfg.MinGain*most:
		return nil, fmt.Sprintf("the load is even enough: the busiest rank, %d, works %s of the time and the idlest, %d, %s",
			from.number, share(most), to.number, share(least))
	case from.Load < s.busiest/2: // its plan would hold up one for the busiest rank
		return nil, fmt.Sprintf("rank %d has less than half the load of the busiest", from.number)
	case !s.steady(from):
		return nil, fmt.Sprintf("rank %d has only just become busier than others", from.number)
	}
	return s.b.best(from, need{give: most - slack*s.mean, take: max(s.mean/slack, enough) - least, gap: most - least})
}

// steady reports whether a rank has been busy for long enough.
func (s *deal) steady(t *tree) bool { return s.b.work[t.number].busy >= looks }

// divides reports whether names of a directory become several ranks'.
func (p *Plan) divides() bool {
	return slices.ContainsFunc(p.Moves, func(m Move) bool { return m.Over != nil })
}

// why is what it should bring, for people.
func (p *Plan) why() string {
	from, over, moved := map[wire.Rank]bool{}, map[wire.Rank]bool{}, 0
	divided := 0
	for _, m := range p.Moves {
		if m.Over == nil {
			moved++
			continue
		}
		divided++
		from[m.From] = true
		for _, r := range m.Over {
			over[r] = true
		}
	}
	switch {
	case p.Moves[0].ForCache:
		return fmt.Sprintf("rank %d misses its cache, and others have room for %s", p.Moves[0].From, count(moved))
	case divided == 0:
		return fmt.Sprintf("the busiest rank should work %s of the time instead of %s", share(p.After), share(p.Before))
	case moved == 0:
		return fmt.Sprintf("the names of %s should keep %d ranks busy instead of %d", count(divided), len(over), len(from))
	}
	return fmt.Sprintf("the names of %s should keep %d ranks busy instead of %d, and as a whole %s to another one", count(divided), len(over), len(from), goes(moved))
}

func goes(dirs int) string {
	if dirs == 1 {
		return "one goes"
	}
	return fmt.Sprintf("%d go", dirs)
}

func count(dirs int) string {
	if dirs == 1 {
		return "one directory"
	}
	return fmt.Sprintf("%d directories", dirs)
}

// need is what one rank should give another: not more than brings the first down to the mean, nor more than
// brings the second up to it, about. gap is how far apart they are.
type need struct{ give, take, gap float64 }

// slack is how exactly the mean is meant.
const slack = 0.85

// worth is how much a directory does for it. One that fits is worth what it takes along. One that is
// too large still helps by what it brings the two nearer to each other, unless its parts can do better.
func (n need) worth(d *node) float64 {
	switch {
	case d.Load > 0.7*n.gap: // the ranks would only swap their roles
		return 0
	case d.Load <= min(n.give, n.take):
		return d.Load
	case d.divisible:
		return 0
	case d.Load <= n.gap/2: // it needs a rank of its own, so it goes before smaller ones fill them
		return d.Load
	case mostlyRead(d.Dir): // that small gain is not worth its readers' caches
		return 0
	}
	return (n.gap - d.Load) / 4
}

// best is the directory of a rank that does most for n. Of some that do about as much it is the highest, so that
// what belongs together stays so, if it has not too many names.
func (b *Balancer) best(t *tree, n need) (found *node, why string) {
	most, stays := 0.0, (*node)(nil)
	for _, d := range t.nodes {
		switch w := n.worth(d); {
		case w == 0 || d.planned || !d.lasting || d.Load < b.least(t.Rank) && !t.scattered:
		case d.stays == "":
			most = max(most, w)
		case stays == nil || w > n.worth(stays):
			stays = d
		}
	}
	for _, d := range t.nodes {
		better := found == nil || d.Names < found.Names && found.Names > manyNames
		if most > 0 && better && d.movable() && n.worth(d) >= same*most {
			found = d
		}
	}
	switch {
	case found != nil:
		return found, ""
	case stays != nil:
		return nil, fmt.Sprintf("rank %d is the busiest, and %s could go, but %s", t.number, stays.Path, stays.stays)
	}
	return nil, whyNone(t.Rank, n.gap)
}

// whyNone says why a busy rank has nothing to give.
func whyNone(r *Rank, gap float64) string {
	for i := range r.Dirs {
		if d := &r.Dirs[i]; d.Own > r.Load/2 {
			return fmt.Sprintf("rank %d works %s of the time, most of it for the names of %s alone: moved, it would make another rank as busy", r.Rank, share(r.Load), d.Path)
		}
	}
	return fmt.Sprintf("rank %d is the busiest, with %s more to do than the idlest, and no directory of it has had a steady load that would make that less", r.Rank, share(gap))
}

func (r *Rank) dir(ino wire.Ino) *Dir {
	for i := range r.Dirs {
		if r.Dirs[i].Ino == ino {
			return &r.Dirs[i]
		}
	}
	return nil
}

// share writes a part of a whole.
func share(x float64) string { return fmt.Sprintf("%.0f %%", 100*x) }
