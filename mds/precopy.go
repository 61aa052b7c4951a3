package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/timer"
)

// Before a directory is frozen for its way to another rank, most of what the freeze would wait for is done while
// everything below it goes on (docs/internals/ranks.md): clients give back what they have of it and do not use, and what is
// dirty is written. The freeze then has to do with what is really in use only.
//
//	ease      clients give back what they only read and do not use any more, and all rights to names: their kernels can
//	          forget these as long as no request waits
//	trim      the journal begins anew behind all that, for the first time
//	freeze    exporttree.go

// easePatience is how long the next idle cap is waited for: who is slow to answer is waited for in the freeze, or there
// is none (freezeDue).
const easePatience = 5e9

// idle are the bits that come back before the freeze. Who may write keeps what it has until the freeze asks for it:
// its size and times are still to come, in their own order.
const idle = issuer.IdleCaps

// Answers come about in the order in which they were asked for, so each step looks at the first ones. With more than lookOften out it looks at those
// behind a late one only after so many ns for each of all: there may be tens of thousands, of several directories at a time.
const (
	lookOften = 256
	lookPause = 5000
)

// easeTurn is how many inodes are looked at in one step.
const easeTurn = 1024

// ease begins to ask for what is idle below x.Root.
func (r *Rank) ease(x *export) errno.Code {
	list, far, e := r.treeOf(x.Root)
	if e == unread {
		return r.readAgain(x)
	}
	if e != ok {
		return e
	}
	t := &x.tree
	t.phase, t.todo, t.list, t.far, t.pace, t.eased, t.again = treeEase, list, slices.Clone(list), far, r.delay.Window(r.env.Now), r.env.Now, false
	r.askBounds(far)
	x.Root.Freezing = true
	return ok
}

// idleCame asks for more as answers come, and reports whether all have come, or nobody answers any more.
func (r *Rank) idleCame(x *export) bool {
	t := &x.tree
	n := len(t.asked) + len(t.leased)
	for len(t.asked) > 0 && !capsOwed(t.asked[0]) {
		t.asked = t.asked[1:]
	}
	for len(t.leased) > 0 && !leasesOwed(t.leased[0]) {
		t.leased = t.leased[1:]
	}
	if t.missed = len(t.asked)+len(t.leased) > lookOften && r.env.Now < t.look; !t.missed {
		t.look = r.env.Now + int64(n)*lookPause
		t.asked = slices.DeleteFunc(t.asked, func(in *cache.Inode) bool { return !capsOwed(in) })
		t.leased = slices.DeleteFunc(t.leased, func(dn *cache.Dentry) bool { return !leasesOwed(dn) })
	}
	if came := n - len(t.asked) - len(t.leased); came > 0 {
		t.eased = r.env.Now
		t.pace.Answered(came, r.env.Now)
	}
	for n := 0; len(t.asked)+len(t.leased) < t.pace.Size() && n < easeTurn; n++ {
		switch {
		case len(t.named) > 0:
			dn := t.named[len(t.named)-1]
			t.named = t.named[:len(t.named)-1]
			r.takeLease(x, dn)
		case len(t.todo) > 0:
			in := t.todo[len(t.todo)-1]
			t.todo = t.todo[:len(t.todo)-1]
			r.easeOne(x, in)
		case !t.again && len(t.asked) > 0:
			return r.env.Now-t.eased >= easePatience
		case !t.again:
			// Who gave Fs of a directory back may have kept names of it (keepNames), as each of the answers says that have
			// come now. A kernel may take a second to forget one: the mount's own request that waits is in the way.
			t.again, t.todo, t.list = true, t.list, nil
		default:
			return len(t.asked)+len(t.leased) == 0 || r.env.Now-t.eased >= easePatience
		}
	}
	return r.env.Now-t.eased >= easePatience
}

func (r *Rank) easeOne(x *export, in *cache.Inode) {
	t := &x.tree
	if in.Dropped() {
		return
	}
	if !t.again && in.Caps.Len() > 0 {
		if r.caps.Reissue(in); revoking(in) {
			t.asked = append(t.asked, in)
		}
	}
	if in.Dir() == nil {
		return
	}
	for _, dn := range in.Dir().All {
		if len(dn.Leases()) > 0 {
			t.named = append(t.named, dn)
		}
	}
	slices.SortFunc(t.named, func(a, b *cache.Dentry) int { return cmp.Compare(a.Name(), b.Name()) }) // of this directory: all others are done
}

// capsOwed reports whether an answer about in is still to come.
func capsOwed(in *cache.Inode) bool { return !in.Dropped() && revoking(in) }

func leasesOwed(d *cache.Dentry) bool { return !d.Dropped() && leasesAsked(d) }

// revoking reports whether a client was asked for something of in and has not answered.
func revoking(in *cache.Inode) bool {
	return slices.ContainsFunc(in.Caps.All(), (*caps.Record).Revoking)
}

// leasesAsked is the same of the leases on a name.
func leasesAsked(d *cache.Dentry) bool {
	return slices.ContainsFunc(d.Leases(), func(l *cache.Lease) bool { return l.RevokedAt != 0 })
}

// precopy takes an attempt that is not frozen yet further. ok: it is time to freeze.
func (r *Rank) precopy(q *request.Request, x *export) errno.Code {
	t := &x.tree
	if t.phase == treeEase {
		if !r.idleCame(x) {
			return q.Park("caps that nobody uses come back")
		}
		t.phase = treeWarmHead // beginAnew goes on
	}
	if t.phase == treeWarmHead || r.log.Start() < t.mark && r.env.Now-t.eased < 2*easePatience {
		return q.Park("the directories are being written")
	}
	return ok
}

// freezeDue is until when x may be frozen; 0: it is not. Who has pinned a directory waits for it; what a
// rank does by itself is not worth standing still for longer. Where everybody waits in a long line for the rank, clients that are
// asked for what they have of x answer from its end, twice perhaps: that is no longer than others wait.
func (r *Rank) freezeDue(x *export) int64 {
	switch {
	case !x.Root.Frozen:
		return 0
	case r.patient(x) && (x.acked || r.lockersDue(x) != 0):
		return 0 // it ends at once, or waits for clients with a bound of its own
	case r.patient(x):
		return x.frozen + longFreeze
	}
	return x.frozen + r.cfg.FreezeNs + 2*r.delay.Ns()
}

// longFreeze is when a freeze is given up that may take as long as it takes: what it waits for may be waiting for it, by way of
// other ranks. Everything goes on for a moment, and it begins anew.
const longFreeze = 10e9

// patient: the hand-over does not keep to the freeze budget.
func (r *Rank) patient(x *export) bool {
	return ext(x.q).wish == nil || ext(x.q).wish.patient || r.cfg.FreezeNs == 0
}

// exportDeadline is when x must be looked at though nothing has happened.
func (r *Rank) exportDeadline(x *export) int64 {
	switch x.tree.phase {
	case treeEase:
		if x.tree.missed {
			return x.tree.look
		}
		if t := &x.tree; len(t.todo)+len(t.named) > 0 && len(t.asked)+len(t.leased) < t.pace.Size() {
			return r.env.Now + 1e5 // after what others want meanwhile
		}
		return x.tree.eased + easePatience
	case treeWarm:
		return x.tree.eased + 2*easePatience
	}
	return timer.Earliest(r.lockersDue(x), r.freezeDue(x))
}

// FreezeCounts are what hand-overs have cost, since the rank's start.
type FreezeCounts struct {
	Moved     uint64 // directories that went to another rank
	Pieces    uint64 // … that went before one above them (exportpieces.go)
	GaveUp    uint64 // … that stayed because it would have taken longer than the freeze budget
	FrozenNs  int64  // for how long they stood still, all together
	LongestNs int64
}

// thawed counts the end of a freeze.
func (r *Rank) thawed(x *export, gone bool) {
	took := r.env.Now - x.frozen
	c := &r.freezes
	c.FrozenNs += took
	c.LongestNs = max(c.LongestNs, took)
	if gone {
		c.Moved++
	}
	level := LogInfo
	if !x.Root.IsDir() {
		level = LogDebug // there may be many
	}
	r.logf(level, "%s was frozen for %d ms on its way to mds.%d; it went: %v", x.path, took/1e6, x.To, gone)
}

// Freezes shows the totals.
func (r *Rank) Freezes() FreezeCounts { return r.freezes }
