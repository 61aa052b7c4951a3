package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Reads of recursive statistics. What a directory above counts of one below lags (nest.go); a read gathers what is on its
// way first, so that its answer has everything that anybody was answered before it began, at any depth and over any number of
// ranks. In CephFS's words: the inest lock is in MIX for good, every rank adds to its own, and a read gathers. It is
// done by question and answer and not by a lock, so nobody who changes anything ever waits for a read.
//
//	reader's rank ── SumsAsk: files ──▶ every rank      what several ranks change together is decided and done; a file with a
//	              ◀───── SumsSaid ─────                 name elsewhere is counted at that name
//	              ── SumsAsk: directories ──▶ rank K    the same question to the ranks below K's; all that owes there is settled;
//	              ◀── Sums, SumsSaid ────────           what the directories hold is counted at their names
//	settles what owes here, and answers
//
// Each of these is a gathering: steps in their order, each over when something that had begun before it has come to its end. It
// looks again after every event of the rank, and gives up when a rank has not answered in time: then what that one said last counts.

// gathering is what a read waits for, here or at the rank that asks.
type gathering struct {
	asker  wire.Rank // NoRank: requests of ours
	seq    uint64    // … the number of its question
	below  []wire.Ino
	steps  []gatherStep
	at     int
	begun  bool
	until  timer.Timer // then it gives up …
	part   timer.Timer // … and what comes before the directories below sooner
	done   bool
	wake   []func()
	asked  []sumsAsked    // without an answer
	again  timer.Timer    // when these are asked again
	lines  uint64         // which lines of the table of moves it has seen …
	todo   []*subtree.Row // … which of these may lie below …
	places int            // … of how many that is being found out, or whose they are …
	found  []*subtree.Row // … and which do, and are to be asked for
	preps  []*prep        // what had begun when its step did: changes of several ranks …
	held   []wire.Ino     // … files whose name was frozen …
	mark   uint64         // … or all up to a number
	told   []*wire.Sums   // by below: what the asker is to have counted before it is answered
}

type sumsAsked struct {
	to    wire.Rank
	seq   uint64
	below []wire.Ino
}

// gatherStep is over when what had begun before it has ended.
type gatherStep struct {
	begin func(r *Rank, g *gathering) // nil: there is nothing to begin
	over  func(r *Rank, g *gathering) bool
}

const (
	gatherNs    = 1e9  // how long a read waits for other ranks; half of it for their files
	gatherReads = 8    // gatherings for reads of ours that go on at a time; more share the next one
	gatherAsked = 4096 // gatherings in all; who asks for more asks again
	placesRead  = 64   // directories that are read at a time, in order to know where they lie
)

// The steps of each kind of gathering. What was looked for may turn out to owe, so it is settled after that, too; and
// once more below: a directory may have come home with the first name of a file of ours.
var gatherFiles, gatherBelow, gatherRead []gatherStep

const readBounds = 8 // where gatherRead begins with the directories below

func init() {
	settle := gatherStep{(*Rank).settleSoon, func(r *Rank, g *gathering) bool { return r.nest.settled >= g.mark }}
	thaw := gatherStep{func(r *Rank, g *gathering) { g.held = slices.Clone(r.nest.held) }, (*Rank).heldOver}
	seek := gatherStep{func(r *Rank, g *gathering) { g.mark = r.nest.seekNo }, (*Rank).foundAll}
	gatherFiles = []gatherStep{
		{func(r *Rank, g *gathering) { g.preps = slices.Clone(r.participant.Parts()) }, (*Rank).pactsOver},
		settle, thaw, seek, settle,
		{func(r *Rank, g *gathering) { g.mark = r.env.LastID() }, (*Rank).allCharged},
	}
	below := []gatherStep{{nil, (*Rank).boundsSaid}, settle, thaw, seek, settle}
	gatherBelow = slices.Concat(
		[]gatherStep{{(*Rank).awaitComing, func(_ *Rank, g *gathering) bool { return g.places == 0 }}},
		below,
		[]gatherStep{{func(_ *Rank, g *gathering) { g.told = make([]*wire.Sums, len(g.below)) }, (*Rank).allTold}})
	gatherRead = slices.Concat(
		[]gatherStep{{(*Rank).askForFiles, func(*Rank, *gathering) bool { return true }}},
		gatherFiles,
		[]gatherStep{{nil, (*Rank).allHaveSaid}},
		below)
}

const whySums = "what lies below is being added up"

// gather lets q wait until the sums of a directory have all that was answered by now.
func (r *Rank) gather(q *request.Request, in *cache.Inode) errno.Code {
	if ext(q).sums == nil {
		ext(q).sums = r.gatherFor(in.Ino())
	}
	if ext(q).sums.done {
		return ok
	}
	ext(q).sums.wake = append(ext(q).sums.wake, q.Waker())
	return q.Park(whySums)
}

// gatherFor begins one, or makes ino part of the one that is next.
func (r *Rank) gatherFor(ino wire.Ino) *gathering {
	n := &r.nest
	if g := n.next; g != nil {
		if !slices.Contains(g.below, ino) {
			g.below = append(g.below, ino)
		}
		return g
	}
	g := &gathering{asker: wire.NoRank, below: []wire.Ino{ino}, steps: gatherRead}
	reads := 0
	for _, x := range n.gathers {
		if x.asker == wire.NoRank {
			reads++
		}
	}
	if reads >= gatherReads {
		n.next = g
	} else {
		r.beginGather(g, gatherNs)
	}
	return g
}

func (r *Rank) beginGather(g *gathering, patience int64) {
	r.env.Timers.Set(&g.until, r.env.Now+patience)
	r.env.Timers.Set(&g.part, r.env.Now+patience/2)
	r.nest.gathers = append(r.nest.gathers, g)
	r.goThrough(g)
}

// goThrough brings g as far as it comes.
func (r *Rank) goThrough(g *gathering) {
	for g.at < len(g.steps) {
		s := &g.steps[g.at]
		if !g.begun && s.begin != nil {
			s.begin(r, g)
		}
		if g.begun = true; !s.over(r, g) {
			return
		}
		g.at, g.begun = g.at+1, false
	}
	r.endGather(g)
}

func (r *Rank) endGather(g *gathering) {
	n := &r.nest
	n.gathers = slices.DeleteFunc(n.gathers, func(x *gathering) bool { return x == g })
	g.done = true
	r.env.Timers.Stop(&g.until, &g.part, &g.again)
	for _, fn := range g.wake {
		fn()
	}
	if g.asker != wire.NoRank {
		r.peers.Send(g.asker, 0, &wire.SumsSaid{Seq: g.seq})
	} else if next := n.next; next != nil {
		n.next = nil
		r.beginGather(next, gatherNs)
	}
}

// tendGathers lets each go on, and ends those that have waited for long.
func (r *Rank) tendGathers() {
	if len(r.nest.gathers) == 0 || r.env.State != stateActive {
		return
	}
	for _, g := range slices.Clone(r.nest.gathers) {
		switch {
		case g.until.Due(r.env.Now):
			r.endGather(g)
			continue
		case g.asker == wire.NoRank && g.at < readBounds && g.part.Due(r.env.Now):
			g.at, g.begun, g.asked = readBounds, false, nil
		case len(g.asked) > 0 && g.again.Due(r.env.Now):
			for _, a := range g.asked {
				r.askSums(g, a)
			}
		}
		r.goThrough(g)
	}
	r.settle()
}

// ---- steps: what is here ---------------------------------------------------------------------

// pactsOver: what another rank may have decided, and told its client, is done here too.
func (r *Rank) pactsOver(g *gathering) bool {
	return !slices.ContainsFunc(g.preps, func(x *prep) bool { return x.Prepared() && slices.Contains(r.participant.Parts(), x) })
}

// settleSoon has all settled that owe now: at once, or when they are many a batch with every step.
func (r *Rank) settleSoon(g *gathering) {
	n := &r.nest
	g.mark = n.settled + uint64(len(n.owing))
	switch {
	case len(n.owing) == 0:
	case len(n.owing) <= nestBatch:
		r.settleBatch()
	default:
		r.env.Timers.Set(&n.due, max(r.env.Now, 1))
	}
}

// heldOver: files whose first name was on its way to another rank can be counted.
func (r *Rank) heldOver(g *gathering) bool {
	return !slices.ContainsFunc(g.held, func(ino wire.Ino) bool { return slices.Contains(r.nest.held, ino) })
}

// foundAll: who was being read, in order to know whether it owes, has been.
func (r *Rank) foundAll(g *gathering) bool { return len(r.nest.order) == 0 || r.nest.order[0] > g.mark }

// allCharged: other ranks count our files as they were.
func (r *Rank) allCharged(g *gathering) bool {
	return !slices.ContainsFunc(r.charges, func(c toldCharge) bool { return c.since <= g.mark })
}

// ---- steps: what other ranks have --------------------------------------------------------------

func (r *Rank) askForFiles(g *gathering) {
	if r.env.FSMap == nil || r.fault(FaultSumsAlone) {
		return
	}
	for n := range wire.Rank(wire.MaxRanks) {
		if in := r.env.FSMap.Ranks[n]; n != r.cfg.Rank && in.Created && !r.env.Stopped(n) {
			r.ask(g, n, nil)
		}
	}
}

func (r *Rank) allHaveSaid(g *gathering) bool { return len(g.asked) == 0 }

func (r *Rank) ask(g *gathering, to wire.Rank, below []wire.Ino) {
	a := sumsAsked{to, r.env.NewID(), below}
	g.asked = append(g.asked, a)
	r.askSums(g, a)
}

func (r *Rank) askSums(g *gathering, a sumsAsked) {
	r.env.Timers.Set(&g.again, r.env.Now+gatherNs/4)
	until := g.until.At()
	if g.asker == wire.NoRank && a.below == nil {
		until = g.part.At()
	}
	r.peers.Send(a.to, 0, &wire.SumsAsk{Seq: a.seq, Below: a.below, Left: until - r.env.Now})
}

// awaitComing waits for the directories that the asker is just giving to us.
func (r *Rank) awaitComing(g *gathering) {
	for _, ino := range g.below {
		if t := r.subtrees.Get(ino); t != nil && t.State == record.Importing {
			g.await(t)
		}
	}
}

// await has g wait until it is decided whose t is.
func (g *gathering) await(t *subtree.Row) {
	g.places++
	t.Wait(func() { g.places-- })
}

// boundsSaid asks for the directories of other ranks below, also for those that come to be there meanwhile.
func (r *Rank) boundsSaid(g *gathering) bool {
	for {
		r.placeBounds(g)
		switch {
		case g.places > 0 || len(g.asked) > 0:
			return false
		case len(g.found) > 0:
			r.askBelow(g)
		case g.lines == r.subtrees.Version() || r.fault(FaultSumsAlone):
			return true
		default:
			r.newBounds(g)
		}
	}
}

// newBounds are the directories of others in the lines that g has not seen.
func (r *Rank) newBounds(g *gathering) {
	for _, m := range r.subtrees.All {
		if m.Version() > g.lines && (m.Named || r.subtrees.Apart(m)) {
			g.todo = append(g.todo, m)
		}
	}
	slices.SortFunc(g.todo, func(a, b *subtree.Row) int { return cmp.Compare(a.Ino, b.Ino) })
	g.lines = r.subtrees.Version()
}

// placeBounds finds out which of them lie below g's directories.
func (r *Rank) placeBounds(g *gathering) {
	for len(g.todo) > 0 && g.places < placesRead {
		m := g.todo[0]
		g.todo = g.todo[1:]
		g.places++
		r.whenBelow(m.Parent, g.below, func(yes bool) {
			if g.places--; yes {
				g.found = append(g.found, m)
			}
		})
	}
}

// whenBelow runs fn when it is known whether a directory lies at or below one of these, as far as the way up is ours. What
// must be read for that is read: a question to the rank of a directory that lies elsewhere could come back to us for
// the same reason, and go round.
func (r *Rank) whenBelow(ino wire.Ino, tops []wire.Ino, fn func(bool)) {
	for !slices.Contains(tops, ino) {
		in := r.cache.Inode(ino)
		if ino < wire.FirstFreeIno {
			fn(false)
			return
		}
		if in == nil || in.Primary() == nil {
			r.locator.Locate(ino, func(p subtree.Place) {
				if p.Inode == nil || p.Inode.Primary() == nil { // on its way: its line will be another one
					fn(false)
					return
				}
				r.whenBelow(ino, tops, fn)
			})
			return
		}
		ino = in.Parent().Ino()
	}
	fn(true)
}

// askBelow asks each rank for all that it has of what was found.
func (r *Rank) askBelow(g *gathering) {
	of := map[wire.Rank][]wire.Ino{}
	var ranks []wire.Rank
	for _, m := range g.found {
		switch {
		case r.subtrees.Get(m.Ino) != m: // the new line will be seen
		case m.State != record.Exported:
			g.await(m)
		default:
			if of[m.Rank] == nil {
				ranks = append(ranks, m.Rank)
			}
			of[m.Rank] = append(of[m.Rank], m.Ino)
		}
	}
	g.found = nil
	for _, n := range ranks {
		r.ask(g, n, of[n])
	}
}

// ---- the rank that is asked ----------------------------------------------------------------------

// aboutSums takes what belongs to gatherings; false: ev is something else.
func (r *Rank) aboutSums(ev *Event) bool {
	switch m := ev.Msg.(type) {
	case *wire.SumsAsk:
		if r.env.State == stateActive { // else it is asked again
			r.onSumsAsk(ev.Rank, m)
		}
	case *wire.SumsSaid:
		for _, g := range r.nest.gathers { // it goes on at the end of the step
			g.asked = slices.DeleteFunc(g.asked, func(a sumsAsked) bool { return a.to == ev.Rank && a.seq == m.Seq })
		}
	default:
		return false
	}
	return true
}

func (r *Rank) onSumsAsk(from wire.Rank, m *wire.SumsAsk) {
	if len(r.nest.gathers) >= gatherAsked || slices.ContainsFunc(r.nest.gathers, func(g *gathering) bool { return g.asker == from && g.seq == m.Seq }) {
		return
	}
	g := &gathering{asker: from, seq: m.Seq, below: m.Below, steps: gatherBelow}
	if len(m.Below) == 0 {
		g.steps = gatherFiles
	}
	left := min(max(m.Left, 0), gatherNs)
	r.beginGather(g, left-left/8) // who asks has something to do with the answer
}

// sumsUp asks a rank again that begins anew.
func (r *Rank) sumsUp(to wire.Rank) {
	for _, g := range r.nest.gathers {
		for _, a := range g.asked {
			if a.to == to {
				r.askSums(g, a)
			}
		}
	}
}

// allTold: the asker counts at their names what the directories hold.
func (r *Rank) allTold(g *gathering) bool {
	left := 0
	for i, ino := range g.below {
		if !r.hasTold(g, i, ino) {
			g.below[left], g.told[left] = ino, g.told[i]
			left++
		}
	}
	g.below, g.told = g.below[:left], g.told[:left]
	return left == 0
}

func (r *Rank) hasTold(g *gathering, i int, ino wire.Ino) bool {
	t, in := r.subtrees.Get(ino), r.cache.Inode(ino)
	switch {
	case t == nil || t.State != record.Imported || t.Rank != g.asker:
		return true // it has gone on: the asker finds out by its own line
	case g.told[i] != nil && t.SentRstat != g.told[i]:
		return true
	case in == nil || in.Dir() == nil || !in.Dir().HasHeader():
		return true // nothing has changed there
	case t.SentRstat == nil && in.Dir().Header.Rstat == in.Rec.Rstat():
		return true
	case t.SentRstat == nil:
		r.tellSums(in)
		g.told[i] = t.SentRstat
	case sumsOf(t.SentRstat) == in.Dir().Header.Rstat:
		g.told[i] = t.SentRstat
	}
	return false
}

// ---- for people ------------------------------------------------------------------------------------

// sumsOwners names whom a gathering waits for.
func (r *Rank) sumsOwners(g *gathering) (out []On) {
	for _, a := range g.asked {
		out = append(out, onRank(a.to, "to say what it has that is counted above"))
	}
	for _, x := range g.preps {
		if len(out) == 0 && x.Prepared() && slices.Contains(r.participant.Parts(), x) {
			out = append(out, onRank(x.Coordinator, "to decide about names that it changes together with this rank"))
		}
	}
	if len(out) == 0 && len(r.charges) > 0 {
		out = append(out, onRank(r.charges[0].to, "to count a file of this rank at its name there"))
	}
	return out
}
