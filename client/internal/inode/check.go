package inode

import (
	"fmt"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

// This file has the invariants that span several owners. They hold whenever no operation has the inode
// locked. With invariant.Enable, each unlock checks them.

// check states the invariants of an inode and of its parts.
func (in *Inode) check(r *invariant.Report) {
	in.Use.Check(r)
	in.Dirty.Check(r)
	in.Changes.Check(r)
	in.Inline.Check(r)
	in.Kernel.Check(r)
	in.Blocks.Check(r)
	in.Guess.Check(r)
	in.Locks.Check(r)
	if in.InSnapshot() {
		r.Hold(!in.Unsettled(), "a file in a snapshot does not change")
		return
	}
	in.Cap.Check(r)
	in.checkReferences(r)
	in.checkWrites(r)
	if m := in.Mapping; m != nil {
		m.Bases.Check(r, m.epoch)
		r.Hold(max(m.flushed, m.baseless) <= m.fills, "only pages that were filled are dropped")
		r.Hold(in.Use.Opens().ReadWrite > 0, "a mapping needs a handle for reading and writing")
	}
	if d := in.Dir; d != nil {
		d.Names.Check(r, in.HasFs())
		d.Timeouts.Check(r)
		d.Delegation.Check(r)
		r.If(in.Delegated(), in.Cap.ID() != 0, "a delegation needs a cap")
	}
}

func (in *Inode) checkReferences(r *invariant.Report) {
	opens := in.Use.Opens()
	r.Hold(in.refs >= opens.Read+opens.Write-opens.ReadWrite, "each handle has a reference")
	r.If(in.Cap.Revoking() || in.Stranded, in.Referenced(), "a revoke or a reclaim has a reference")
	if in.list != nil && in.list.OnlyUnused {
		r.Hold(!in.Referenced() && in.Kernel.Lookups() == 0, "an inode that may be evicted is unused")
		r.Hold(!in.Unsettled(), "an inode that may be evicted is clean")
	}
	if in.removed {
		r.Hold(in.Cap.ID() == 0, "a removed inode has no cap")
		r.Hold(!in.Unflushed(), "a removed inode is clean")
		r.Hold(!opens.Any() && in.Kernel.Lookups() == 0, "a removed inode is unused")
		r.Hold(in.list == nil && in.sets.Load() == 0, "a removed inode is in no list or set")
	}
}

func (in *Inode) checkWrites(r *invariant.Report) {
	held := in.Cap.Implemented()
	deleted := in.Attr.Nlink == 0 && !in.Use.Opens().Any() // its changes get no new cap
	if in.Dirty.Flushable() && !deleted {
		r.Hold(held&(caps.FileWr|caps.FileBuffer|caps.FileExcl) != 0, "dirty attributes need Fw, Fb or Fx")
	}
	r.If(in.Dirty.Unsent() || in.Buffer != nil, in.table.Active.Has(in), "ticks visit a file with unflushed changes")
	r.If(in.Inline.Active(), in.Cap.Issued()&capstate.WriteBits == 0, "an inline file has no write caps")
	b := in.Buffer
	if b == nil {
		return
	}
	b.Check(r, in.Attr.Size)
	r.Hold(held&(caps.FileBuffer|caps.FileWr) != 0, "buffered data needs Fb or Fw")
	r.Hold(!in.Inline.Active(), "an inline file has no buffer")
	if b.Flying() {
		r.Hold(!in.Changes.Creating(), "no data leaves before the file's creation is durable")
		r.Hold(in.Inline.Limit() == 0, "a file with objects cannot become inline")
	}
}

// enforce panics if an invariant of the inode is broken. It takes no lock.
func (in *Inode) enforce() {
	if in.table.keepsInvariants() {
		var r invariant.Report
		in.check(&r)
		r.Enforce(in.describe)
	}
}

func (in *Inode) describe() string {
	c := &in.Cap
	return fmt.Sprintf("inode %v: size %d, %d links, %d references, cap %d (pending %v, issued %v, implemented %v), dirty %+v, requests %+v",
		in.Ino, in.Attr.Size, in.Attr.Nlink, in.refs, c.ID(), c.Pending(), c.Issued(), c.Implemented(), in.Dirty, in.Changes)
}

// keepsInvariants is false for a client that closes, which abandons its revokes, buffers and handles.
// It is also false with a seeded bug, which is there for another checker to find.
func (t *Table) keepsInvariants() bool {
	return !t.Sessions.Closing && !op.Fired(t.Env.Closed) && t.Env.Wrong == 0
}

// AddChecks adds the invariants of components. They are checked when an exclusive operation unlocks.
func (t *Table) AddChecks(checks ...func(*invariant.Report)) { t.checks = append(t.checks, checks...) }

// enforce panics if an invariant of the client is broken. An exclusive operation may have changed any
// inode, so it visits all. A large table is checked less often, at a constant cost per call.
func (t *Table) enforce() {
	t.checkCredit += invariant.MaxWalk
	if t.checkCredit < t.Len() || !t.keepsInvariants() {
		return
	}
	t.checkCredit = 0
	for in := range t.All {
		in.enforce()
	}
	var r invariant.Report
	t.checkSessions(&r)
	for _, check := range t.checks {
		check(&r)
	}
	r.Enforce(func() string { return fmt.Sprintf("client %v", t.Sessions.Instance) })
}

// checkSessions states what the inodes and the sessions agree on.
func (t *Table) checkSessions(r *invariant.Report) {
	flushes := map[wire.Ino]int{}
	for _, s := range t.Sessions.All() {
		s.Check(r)
		for _, e := range s.Kept() {
			if e.Flush != nil {
				flushes[e.Flush.Ino]++
			}
		}
	}
	for in := range t.All {
		r.Hold(in.Dirty.Flushes() == flushes[in.Ino], "a session keeps each flush until it is durable")
	}
}
