package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Circles of waiting for fcntl locks over several ranks (EDEADLK, docs/reference/filelocks.md). Within one rank a request that
// would close one is refused at once (filelock/graph.go). Over ranks nobody sees it come; so a rank at which somebody
// has waited for a moment looks for circles that go through its own waiters, and asks the others, which keep nothing of it:
//
//	whose grants are waited for here?
//	LocksAsk(these owners) ─────▶ which of them wait at you, and for whose grants?
//	                      ◀───── LocksSaid
//	and on with those, until nobody new is named. Is there a circle? Then once more, from those in it.
//
// What both looks see was all there at one time, between the two: a request keeps its ticket for as long as it waits,
// and a grant its own for as long as it stands. So nobody is
// refused for a circle that never was. Of each circle one is refused, the last to begin waiting, by the rank that has it.

const (
	lookAfter    = 250e6     // ns that somebody has waited before a look
	lookAgain    = 4e9       // ns between looks while the same ones wait: an answer may have been lost with a rank
	lookRest     = 10e3      // … and after one for each lock and waiter looked at, so that a crowd costs a hundredth of a processor
	lookPatience = 300e6     // ns for an answer; who is silent is left out
	maxSought    = 16 * 1000 // owners that one look asks about
)

// chase is what a rank remembers of it.
type chase struct {
	timer timer.Timer
	due   int64 // of the next look; 0: nobody waits
	rest  int64 // none sooner
	seq   uint64
	first int  // the table to begin with
	came  bool // locks have come here from other ranks, perhaps with a circle
	look  *look
}

// look is one walk along the waits of all ranks.
type look struct {
	asked  uint64      // number of the last question
	until  int64       // answers are awaited
	open   []wire.Rank // whose
	silent []wire.Rank // who has not answered in time
	todo   []wire.LockOwner
	known  map[wire.LockOwner]bool // asked about, or in todo
	waits  []*lockWait
	of     map[wire.LockOwner][]*lockWait
	before *look // the first one, when this is the second
}

// lockWait is a wait that was seen.
type lockWait struct {
	wire.LockWait
	req  uint64 // of one of ours: its request
	ours bool
	on   int  // grants it waits for whose owners wait themselves
	over bool // it ends, or is refused
}

// seekLater has the rank look when somebody has waited for a moment.
func (r *Rank) seekLater() {
	r.chase.due = timer.Earliest(r.chase.due, r.now+lookAfter)
	r.armSeek()
}

// armSeek sets when seekCircles has something to do.
func (r *Rank) armSeek() {
	switch c := &r.chase; {
	case c.look != nil:
		r.timers.Set(&c.timer, c.look.until)
	case c.due != 0:
		r.timers.Set(&c.timer, max(c.due, c.rest))
	default:
		r.timers.Stop(&c.timer)
	}
}

// seekCircles begins a look that is due, or gives up waiting for answers.
func (r *Rank) seekCircles() {
	c := &r.chase
	if r.state != stateActive || !c.timer.Due(r.now) {
		return
	}
	defer r.armSeek()
	if l := c.look; l != nil {
		l.silent, l.open = append(l.silent, l.open...), nil
		r.lookOn(l)
		return
	}
	c.due = 0
	if len(r.otherRanks()) == 0 && !c.came || r.cfg.Wrong.Has(wrong.NoDeadlock) {
		return
	}
	l, crowd, n := newLook(nil), 0, len(r.lockFiles)
	for i := range n {
		t := r.lockFiles[(c.first+i)%n].File().Locks
		if held, waits := t.Crowd(); waits > 0 {
			crowd += held + waits
			for _, o := range t.Awaited() {
				l.seek(wire.LockOwner{Client: o.Client, Token: o.Token})
			}
		}
		if len(l.todo) >= maxSought { // the others are looked at next time
			c.first = (c.first + i + 1) % n
			break
		}
	}
	if crowd == 0 {
		return
	}
	c.due, c.rest = r.now+lookAgain, r.now+lookAfter+lookRest*int64(crowd)
	r.lookOn(l)
}

func newLook(before *look) *look {
	return &look{known: map[wire.LockOwner]bool{}, of: map[wire.LockOwner][]*lockWait{}, before: before}
}

// otherRanks are those that may know of waits.
func (r *Rank) otherRanks() (out []wire.Rank) {
	if r.fsmap == nil {
		return nil
	}
	for n, in := range r.fsmap.Ranks {
		if n != r.cfg.Rank && in.State == stateActive {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out
}

// seek has the look ask about o.
func (l *look) seek(o wire.LockOwner) {
	if !l.known[o] {
		l.known[o] = true
		l.todo = append(l.todo, o)
	}
}

// take notes a wait that somebody has seen. In a second look only what the first one saw of it counts.
func (l *look) take(w *lockWait) {
	if l.before != nil {
		i := slices.IndexFunc(l.before.of[w.Owner], func(x *lockWait) bool { return x.Ticket == w.Ticket })
		if i < 0 {
			return
		}
		was := l.before.of[w.Owner][i].Behind
		w.Behind = slices.DeleteFunc(w.Behind, func(g wire.LockGrant) bool { return !slices.Contains(was, g) })
	}
	l.waits = append(l.waits, w)
	l.of[w.Owner] = append(l.of[w.Owner], w)
	for _, g := range w.Behind {
		l.seek(g.Owner)
	}
}

// lookOn asks about those who were named, until nobody is left.
func (r *Rank) lookOn(l *look) {
	defer r.armSeek()
	r.chase.look = l
	for len(l.open) == 0 {
		n := min(len(l.todo), wire.MaxLockOwners)
		if n == 0 || len(l.known) > 2*maxSought {
			r.looked(l)
			return
		}
		r.chase.seq++
		l.asked = uint64(r.cfg.Epoch)<<40 | r.chase.seq // an answer to a life before is none to us
		m := &wire.LocksAsk{Look: l.asked, Circle: l.before != nil, Owners: l.todo[:n:n]}
		l.todo = l.todo[n:]
		for _, w := range r.waitsOf(m.Owners) {
			l.take(w)
		}
		for _, to := range r.otherRanks() {
			if !slices.Contains(l.silent, to) {
				l.open = append(l.open, to)
				r.peers.Send(to, 0, m)
			}
		}
		l.until = r.now + lookPatience
	}
}

// looked ends a look.
func (r *Rank) looked(l *look) {
	r.chase.look = nil
	found := l.victims()
	switch {
	case l.before != nil:
		for _, w := range found {
			if w.ours {
				r.refuseCircle(w)
			}
		}
	case len(found) > 0:
		again := newLook(l)
		again.silent = l.silent
		for _, w := range found {
			again.seek(w.Owner)
		}
		r.lookOn(again)
	}
}

// victims are those who began to wait last of a circle. Every rank that sees the same waits finds the same ones.
func (l *look) victims() (out []*lockWait) {
	tied := l.tied()
	slices.SortFunc(tied, compareWaits)
	for _, w := range tied {
		if w.over = l.circle(w); w.over { // which ends every other circle through it, too
			out = append(out, w)
		}
	}
	return out
}

// tied are the waits that lead into a circle. All others, which most often is all, end with somebody who does
// not wait: they are taken off from there, so that long chains cost no more than their length.
func (l *look) tied() []*lockWait {
	waits := map[wire.LockOwner]int{}
	for _, w := range l.waits {
		waits[w.Owner]++
	}
	behind := map[wire.LockOwner][]*lockWait{} // who waits for an owner who waits
	var todo []*lockWait
	for _, w := range l.waits {
		for _, g := range w.Behind {
			if waits[g.Owner] > 0 {
				w.on++
				behind[g.Owner] = append(behind[g.Owner], w)
			}
		}
		if w.on == 0 {
			todo = append(todo, w)
		}
	}
	for len(todo) > 0 {
		w := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		w.over = true
		if waits[w.Owner]--; waits[w.Owner] > 0 {
			continue
		}
		for _, x := range behind[w.Owner] {
			if x.on--; x.on == 0 {
				todo = append(todo, x)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(l.waits), func(w *lockWait) bool { return w.over })
}

// circle reports whether w waits for itself by way of those who began to wait before it.
func (l *look) circle(w *lockWait) bool {
	been := map[wire.LockOwner]bool{}
	for todo := []*lockWait{w}; len(todo) > 0; {
		at := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, g := range at.Behind {
			if g.Owner == w.Owner {
				return true
			}
			if been[g.Owner] {
				continue
			}
			been[g.Owner] = true
			for _, next := range l.of[g.Owner] {
				if !next.over && compareWaits(next, w) < 0 {
					todo = append(todo, next)
				}
			}
		}
	}
	return false
}

func compareWaits(a, b *lockWait) int {
	return cmp.Or(cmp.Compare(a.Since.Sec, b.Since.Sec), cmp.Compare(a.Since.Nsec, b.Since.Nsec),
		cmp.Compare(a.Owner.Client, b.Owner.Client), cmp.Compare(a.Owner.Token, b.Owner.Token), cmp.Compare(a.Ticket, b.Ticket))
}

// refuseCircle answers a request of ours that waits for itself, if it still waits.
func (r *Rank) refuseCircle(w *lockWait) {
	q := r.flocking[w.req]
	if q == nil || q.place != w.Ticket {
		r.seekLater() // it was served, or its place came from another rank and its request has yet to
		return
	}
	if x := r.exportOf(q.in); x != nil && slices.Contains(x.lockers.files, q.in) {
		r.seekLater() // the table is on its way to another rank
		return
	}
	r.logf(LogInfo, "%s (pid %d) gets EDEADLK: it waits for a file lock of ino %v in a circle over several ranks", q.sess.place(), q.Lock.PID, q.Ino)
	r.out.Send(q.sess, 0, uint64(q.Tid), &wire.Reply{Tid: q.Tid, Errno: uint32(eDEADLK)})
	r.stopWaiting(q)
}

// waitsOf lists which of the owners wait here, and for whose grants.
func (r *Rank) waitsOf(owners []wire.LockOwner) (out []*lockWait) {
	grants := 0
	for _, o := range owners[:min(len(owners), wire.MaxLockOwners)] {
		r.flocks.WaitsOf(filelock.Owner{Client: o.Client, Token: o.Token}, func(w *filelock.Waiter, behind []wire.LockGrant) {
			x := &lockWait{LockWait: wire.LockWait{Owner: o, Ticket: w.Ticket, Behind: behind[:min(len(behind), wire.MaxLockGrants-grants)]}, req: w.Req, ours: true}
			if q := r.flocking[w.Req]; q != nil {
				x.Since = q.queued
			}
			grants += len(x.Behind)
			out = append(out, x)
		})
	}
	return out
}

// aboutLocks takes what ranks say to each other here. Who is not active says nothing.
func (r *Rank) aboutLocks(ev *Event) bool {
	switch m := ev.Msg.(type) {
	case *wire.LocksAsk:
		if r.state != stateActive {
			break
		}
		said := &wire.LocksSaid{Look: m.Look}
		for _, w := range r.waitsOf(m.Owners) {
			said.Waits = append(said.Waits, w.LockWait)
			if m.Circle { // the last of it may be one of ours
				r.seekLater()
			}
		}
		r.peers.Send(ev.Rank, 0, said)
	case *wire.LocksSaid:
		l := r.chase.look
		if l == nil || l.asked != m.Look || !slices.Contains(l.open, ev.Rank) {
			break
		}
		l.open = slices.DeleteFunc(l.open, func(n wire.Rank) bool { return n == ev.Rank })
		for i := range m.Waits {
			l.take(&lockWait{LockWait: m.Waits[i]})
		}
		r.lookOn(l)
	default:
		return false
	}
	return true
}
