package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/replica"
)

// freeze parks the requests in the subtree and recalls all that clients have of it, except for p.
func (x *export) freeze() errno.Code {
	inodes, e := x.walk()
	x.Env.Work(len(inodes))
	visible := 0
	x.inner = nil
	for _, in := range inodes {
		if !in.IsFrag() { // a directory may have very many empty ones
			visible++
		}
		if other := x.exports[in.Ino()]; other != nil && other != x {
			x.inner = other
		}
	}
	switch acknowledged := x.Subtrees.Acknowledged(x.bounds); {
	case e == uncached || visible > 2*x.limit():
		return x.reread()
	case e != errno.OK:
		return e
	case !acknowledged && x.Env.Now < x.deadline():
		return x.q.Park("the ranks of nested subtrees have not acknowledged them")
	case x.inner != nil && x.Env.Now < x.deadline():
		return x.q.Park("a directory inside it is being handed to another rank")
	case !acknowledged || x.inner != nil:
		return errno.EBUSY
	}
	x.phase, x.attempt, x.busy, x.fragOf = Draining, x.Env.NewID(), inodes, x.FragOf()
	x.frozenAt, x.path = x.Env.Now, x.Ancestors.Path(x.Root)
	x.queueNs = x.Delay.Ns()
	x.Root.Frozen, x.Root.Freezing = true, false
	x.countFrozenFrag(+1)
	var ok bool
	if x.lockClients, ok = x.FileLocks.Freeze(x.Root.Ino(), x.attempt, x.To, inodes); !ok {
		return errno.EBUSY
	}
	inUse := func(c *caps.Record) bool { return (c.Issued|c.Pending)&^caps.Pin != 0 }
	for _, in := range inodes {
		if in == x.Root || slices.ContainsFunc(in.Caps.Sample(), inUse) {
			x.Caps.Refresh(in)
		}
		x.revokeLeasesIn(in)
	}
	// Parked requests may hold or await locks in the subtree. Run again, they find it frozen.
	for _, s := range x.Sessions.All() {
		for _, q := range x.Parked(s) {
			if q != x.q.Request && !x.FileLocks.Queued(q) {
				q.Wake()
			}
		}
	}
	return errno.OK
}

// nestedSettled reports whether the subtrees inside have stopped moving, as far as freeze knows them.
func (x *export) nestedSettled() bool {
	return x.Subtrees.Acknowledged(x.bounds) && (x.inner == nil || x.exports[x.inner.Root.Ino()] != x.inner)
}

// countFrozenFrag withholds the caps that cover all entries of a directory while a fragment moves.
func (x *export) countFrozenFrag(n int) {
	if x.fragOf != nil {
		x.fragOf.AddFrozenFrags(n)
		x.Caps.Refresh(x.fragOf.Inode())
	}
}

func (x *export) revokeLeasesIn(in *cache.Inode) bool {
	list := x.leasedIn(in)
	for _, dn := range list {
		x.Caps.Leases.RevokeAll(dn)
	}
	x.leased = append(x.leased, list...)
	return len(list) > 0
}

func (x *export) thaw(committed bool) {
	took := x.Env.Now - x.frozenAt
	x.Counts.FrozenNs += took
	x.Counts.LongestNs = max(x.Counts.LongestNs, took)
	logf := x.Env.Infof
	if !x.Root.IsDir() {
		logf = x.Env.Debugf // there may be many
	}
	logf("%s was frozen for %d ms on its way to mds.%d; it went: %v", x.path, took/1e6, x.To, committed)
	x.countFrozenFrag(-1)
	x.Root.Frozen = false
	if committed {
		return
	}
	x.FileLocks.Thaw(x.Root.Ino())
	inodes, _ := x.walk() // what is not cached has no caps
	x.Env.Do(env.Each(inodes, func(in *cache.Inode) {
		if !in.Dropped() {
			x.Caps.Refresh(in)
		}
	}, nil))
}

// drained reports whether the subtree is out of use, and recalls what is not.
func (x *export) drained() bool {
	for ; len(x.leased) > 0; pop(&x.leased) {
		if x.revokeLeases(x.leased[len(x.leased)-1]) {
			return false
		}
	}
	for ; len(x.busy) > 0; pop(&x.busy) {
		switch in := x.busy[len(x.busy)-1]; {
		case in.Dropped():
		case x.Subtrees.FrozenBy(in) != &x.Export:
			x.FileLocks.ThawFile(in) // a link that began before the freeze has moved it to links/
		case !x.idle(in):
			return false
		}
	}
	coversAll := func(c *caps.Record) bool { return c.Issued&replica.DirCaps != 0 }
	if x.fragOf != nil && slices.ContainsFunc(x.fragOf.Inode().Caps.Sample(), coversAll) {
		return false
	}
	return len(x.Stats.Loading()) == 0 // their propagation could change the subtree
}

// idle reports whether only the export uses in.
func (x *export) idle(in *cache.Inode) bool {
	x.Caps.Publication.Withdraw(in) // a rename may have brought it here
	idle := in.Pins() == 0
	for i := range in.Lock {
		idle = idle && in.Lock[i].Idle()
	}
	idle = idle || in == x.Root
	for _, c := range in.Caps.All() {
		if c.Issued&^caps.Pin != 0 {
			idle = false
			if !c.Revoking() {
				x.Caps.Refresh(in) // a rename that began before the freeze has brought it here
			}
		}
	}
	if in.HasOpens() {
		x.Caps.Refresh(in) // ends their wait, though no cap may ever come back
	}
	if !idle || in.IsStub() || in.Purging || in.Busy() {
		return false
	}
	x.Caps.EndRanges(in)
	if issuer.HasWriters(in) {
		return false
	}
	d := in.Dir()
	if d == nil {
		return true
	}
	if d.Reading() || x.Caps.Leases.HoldsFs(d) || x.revokeLeasesIn(in) { // kept when Fs was returned
		return false
	}
	for _, dn := range d.All {
		idle = idle && dn.Pins() == 0 && dn.Lock[0].Idle()
	}
	return idle
}

// quiesce returns the subtree's inodes once they are unused, flushed and gone from the journal. A
// replay would otherwise flush over the importer's changes. An empty directory needs this too if it has
// had entries: its object and the index may still have them.
func (x *export) quiesce() ([]*cache.Inode, errno.Code) {
	if x.phase == Draining {
		if !x.drained() {
			return nil, x.q.ParkLocked("caps and leases come back")
		}
		x.phase, x.trimDue = Trimming, true
	}
	if x.phase == Trimming {
		if !x.trimmed() {
			return nil, x.q.ParkLocked(whyFlush)
		}
		x.phase = Ready
	}
	inodes, e := x.walk()
	x.Env.Work(len(inodes))
	// A rename that was prepared before the freeze may have brought more bounds.
	if e == uncached || !x.Subtrees.Acknowledged(x.bounds) {
		return nil, errno.EBUSY
	} else if e != errno.OK {
		return nil, e
	}
	x.busy = inodes
	quiet, dirty := x.drained() && !x.Root.Primary().Dir().Flushing(), false
	for _, in := range inodes {
		d := in.Dir()
		quiet = quiet && (d == nil || !d.Flushing())
		dirty = dirty || d != nil && d.Dirty() || in.RstatDirty && in != x.Root
	}
	switch {
	case dirty && x.phase > Ready, x.alone && !x.Root.NeverFilled():
		return nil, errno.EBUSY
	case dirty: // for example by the recovery of a file's size
		x.phase, x.busy = Draining, inodes
		return x.quiesce()
	case !quiet:
		return nil, x.q.ParkLocked("the subtree is being read or written")
	}
	return inodes, errno.OK
}
