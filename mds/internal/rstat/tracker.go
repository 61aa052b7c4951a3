// Package rstat maintains recursive statistics (docs/internals/quotas.md).
//
// A directory's header holds the sum over its dentries, and changes in the same journal entry as
// they do. Its parent counts a copy in the directory's inode, and only this copy lags (in CephFS,
// rstat and accounted_rstat). Likewise a hard-linked file is charged to the dentry of its first
// back-pointer, and its inode records the charge (5.1). An inode whose copy may be behind is dirty.
//
// Replay finds the dirty inodes again: the journal has the change, or a segment head lists them.
package rstat

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Transactions are the two-phase commits in which the rank is a participant.
type Transactions interface {
	// AfterLinking defers fn, and returns true, if a prepared transaction changes a link of ino.
	AfterLinking(ino wire.Ino, fn func()) bool
	// Undecided returns a function that lists the coordinators of the transactions that are
	// prepared at this moment and have not ended by then.
	Undecided() func() []wire.Rank
}

// Tracker holds the deltas of one rank.
type Tracker struct {
	Hooks struct {
		Gather func(dir wire.Ino, roots map[wire.Rank][]wire.Ino, deadline int64, fn func())
	}
	// RecallDelegations has clients send their changes below dirs. If there are any, it calls done.
	RecallDelegations func(dirs []wire.Ino, done func()) bool
	// InSnapshots reports whether any snapshot may contain an inode.
	InSnapshots func(*cache.Inode) bool
	// Propagating is called with each directory whose delta is due.
	Propagating func(*cache.Inode)
	// Probing reports whether the sizes of dead writers' files are about to be known.
	Probing func() bool
	// LinkEdited is called with a link of a file that has changed.
	LinkEdited func(*cache.Dentry)
	// RootEdited is called with the dentry of a subtree root whose attributes may have changed.
	RootEdited func(*cache.Dentry)
	// MixedFormats keeps RChange, RXattrBytes and RLinks at zero, so that ranks of older versions
	// can read all records.
	MixedFormats bool

	d     replica.Deps
	txns  Transactions
	lagNs *int64
	locks *replica.Rstats
	pos   journal.Pos

	dirty           []*cache.Inode // oldest first
	taken, required uint64         // how many have left that list, and how many readers wait for
	due             timer.Timer
	batch           *batch // in progress

	loads   []load // the first running ones are being read
	running int
	loadSeq uint64
	frozen  []wire.Ino // files whose first link is in a frozen subtree

	reports map[wire.Ino]*report
	// unconfirmed are subtree roots whose dentry may count other sums than their inode records.
	unconfirmed map[wire.Ino]bool
	editedRoots map[wire.Ino]bool // see roots.go

	edits   edits
	tasks   []*Task // Run removes those that have ended
	reads   int
	next    *sharedRead
	queries map[query]bool // in progress
}

// New returns a Tracker that owns the deltas under locks. Without a reader they wait for lagNs.
func New(d replica.Deps, locks *replica.Rstats, txns Transactions, lagNs *int64) *Tracker {
	s := &Tracker{d: d, txns: txns, lagNs: lagNs, locks: locks, reports: map[wire.Ino]*report{},
		unconfirmed: map[wire.Ino]bool{}, editedRoots: map[wire.Ino]bool{}, queries: map[query]bool{}}
	s.InSnapshots = func(*cache.Inode) bool { return false }
	s.Propagating = func(*cache.Inode) {}
	s.LinkEdited = func(*cache.Dentry) {}
	s.RootEdited = func(*cache.Dentry) {}
	s.Probing = func() bool { return false }
	s.edits.byIno = map[wire.Ino]*edit{}
	s.Hooks.Gather, locks.Deltas = locks.Read, s
	return s
}

// Pos is the journal position that a reply with statistics depends on. Propagation stamps no object,
// so other replies do not wait for it.
func (s *Tracker) Pos() journal.Pos { return s.pos }

// Count adjusts a directory's totals after dn is linked (+1), or before it is unlinked (-1).
func (s *Tracker) Count(dn *cache.Dentry, by int) {
	if dn.IsFrag() {
		return // its entries are the directory's own
	}
	d := dn.Dir()
	system := d.Inode().IsSystem()
	for at := d; at != nil; at = at.FragOf() {
		at.Header.Entries += uint64(by)
		if dn.Type() == record.ModeDir && !system {
			at.Header.Subdirs += uint64(by)
		}
	}
	if system {
		return
	}
	if by > 0 {
		d.AddRstat(dn.Counted())
	} else {
		d.SubRstat(dn.Counted())
	}
	s.MarkDirty(d.Whole().Inode())
	s.d.Frags.Consider(d)
}

func (s *Tracker) add(d *cache.Dir, delta record.Rstat) {
	d.AddRstat(delta)
	s.MarkDirty(d.Whole().Inode())
}

// Resized counts a file's change of size. The next journal entry must have its primary dentry.
func (s *Tracker) Resized(in *cache.Inode, old uint64) {
	if d := in.Primary().Dir(); !d.Inode().IsSystem() && old != in.Rec.Size {
		s.addGrowth(d, in, record.Rstat{RBytes: in.Rec.Size - old})
	}
}

func chargeOf(in *cache.Inode) record.Rstat {
	n := in.Rec.Charge().Rstat()
	n.RCtime = in.Rec.Ctime
	return n
}

func sameCharge(n record.Rstat, c record.Charge) bool {
	n.RCtime = wire.Time{}
	return n == c.Rstat()
}

// Charge counts a hard-linked file at dn, which counts nothing so far.
func (s *Tracker) Charge(dn *cache.Dentry, in *cache.Inode) {
	s.recount(in)
	if dn.Dir().Counts() {
		in.Rec.ChargeOwners()
	}
	dn.SetCharge(in.Rec.Charge())
	in.Rec.SetRstat(chargeOf(in))
	s.addCharge(dn, in.Rec.Ctime)
}

func (s *Tracker) addCharge(dn *cache.Dentry, ctime wire.Time) {
	n := dn.Counted()
	n.RCtime = ctime
	s.add(dn.Dir(), n)
}

// LoseCharge is called before dn, a link of in, is removed.
func (s *Tracker) LoseCharge(in *cache.Inode, dn *cache.Dentry) {
	if dn.Charge() != nil {
		in.Rec.DropRstat()
		s.MarkDirty(in)
	}
}

// MarkDirty queues in for propagation.
func (s *Tracker) MarkDirty(in *cache.Inode) {
	if in.RstatDirty || in.Ino() == wire.RootIno {
		return
	}
	in.RstatDirty = true
	s.dirty = append(s.dirty, in)
	if s.due.At() == 0 {
		s.d.Env.Timers.Set(&s.due, s.d.Env.Now+*s.lagNs)
	}
}

// MarkIfStale does so if the cache shows a delta.
func (s *Tracker) MarkIfStale(in *cache.Inode) {
	if s.stale(in) {
		s.MarkDirty(in)
	}
}

func hasHeader(in *cache.Inode) bool { return in != nil && in.Dir() != nil && in.Dir().HasHeader() }

func (s *Tracker) stale(in *cache.Inode) bool {
	switch {
	case in.IsStub() || in.IsStray() || in.Ino() < wire.FirstFreeIno:
		return false
	case !in.IsDir():
		return in.InLinksDir() && (in.Rec.Rstat() != chargeOf(in) || in.Rec.Edited())
	}
	if !hasHeader(in) || in.Dir().FragOf() != nil {
		return false
	}
	return in.Dir().Outward() != in.Rec.Rstat() || s.unconfirmed[in.Ino()]
}

// Pending lists all inodes that may have a delta, for a segment head.
func (s *Tracker) Pending() (list []wire.Ino) {
	for _, in := range s.dirty {
		list = append(list, in.Ino())
	}
	return slices.Concat(list, s.batch.pending(), s.Loading(), s.frozen, s.edits.pending(), slices.Sorted(maps.Keys(s.reports)))
}

// Check panics unless a header is the sum over its dentries, and every delta is pending.
func (s *Tracker) Check(d *cache.Dir) {
	in := d.Inode()
	if in.IsStub() || in.IsSystem() || in.IsStray() || !d.HasHeader() {
		return
	}
	if s.stale(in) && !in.RstatDirty && !slices.Contains(s.Loading(), in.Ino()) {
		must.Failf("%v holds %v and is counted as %v, but is not dirty", in, &d.Header.Rstat, in.Rec.Rstat())
	}
	for _, dn := range d.All {
		if dn.Kind() == record.Remote {
			s.checkCharge(dn, dn.Inode())
		}
	}
	if sum, cached := sumOf(d); cached && d.Complete() && d.Stored().Rstat != sum {
		h := d.Stored().Rstat
		must.Failf("%v: header counts %s, its dentries %s; owners differ by %x", in, h.String(), sum.String(), h.Owners.Minus(sum.Owners))
	}
}

// checkCharge allows for a dentry that has just arrived from another rank with its directory.
func (s *Tracker) checkCharge(dn *cache.Dentry, in *cache.Inode) {
	if c := dn.Charge(); c != nil && in != nil {
		agrees := sameCharge(in.Rec.Rstat(), *c) && len(in.Rec.Backs) > 0 && in.Rec.Backs[0] == s.d.Subtrees.Backpointer(dn)
		must.Holdf(agrees || s.d.Env.HadOthers() && slices.Contains(s.Pending(), in.Ino()),
			"%v does not record its charge at %v", in, dn)
	}
}
