package issuer

import (
	"cmp"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// MaxLeases bounds the dentries, null ones above all, that one session keeps in the cache.
const MaxLeases = 10_000

// Leases issues dentry leases (4.12).
type Leases struct {
	*Deps
	revokes *Revokes
	seq     uint32
	heldFs  map[*cache.Dir]map[uint64]*heldFs // by client
}

// heldFs is an answer to a revoke of Fs that keeps names which others are changing. Their xlocks
// were taken while Fs covered the names and do not wait for later leases. So the answer takes effect
// only when those leases have ended.
type heldFs struct {
	leases int
	answer *wire.CapUpdate
}

func holder(l *cache.Lease) *sessions.Session { return l.Holder.(*sessions.Session) }

// hasFs reports whether s may trust every name in the directory, and so needs no lease.
func hasFs(dn *cache.Dentry, s *sessions.Session) bool {
	rec := dn.Parent().Caps.Get(s.ID())
	return rec != nil && rec.Pending.Has(caps.FileShared)
}

func leaseAllowed(dn *cache.Dentry, client uint64) bool {
	return locker.Allowed(dn, client)&locker.Lease != 0
}

// Grant returns a lease for a reply, or nil if none is allowed or needed.
func (x *Leases) Grant(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if hasFs(dn, s) || !leaseAllowed(dn, s.ID()) || x.Subtrees.Freezing(dn.Dir().Inode()) {
		return nil
	}
	return x.grant(dn, s, false)
}

// GrantOwn is Grant for the client that has just changed dn and still has the xlock. It gets no lease
// that a waiter would revoke at once.
func (x *Leases) GrantOwn(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if dn.Lock[0].Contended() || x.Subtrees.Freezing(dn.Dir().Inode()) {
		return nil
	}
	return x.GrantRenamed(dn, s)
}

// GrantRenamed is GrantOwn despite waiters: a kernel trusts the new name as it did the old one.
func (x *Leases) GrantRenamed(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if hasFs(dn, s) {
		return nil
	}
	return x.grant(dn, s, true)
}

// grant gives a lease in any lock state. A kept lease does not count until the lock is stable.
func (x *Leases) grant(dn *cache.Dentry, s *sessions.Session, kept bool) *wire.Lease {
	l := dn.LeaseOf(s)
	if s.State() != sessions.Open || dn.Dropped() || l != nil && l.RevokedAt != 0 {
		return nil
	}
	if l == nil {
		l = x.Cache.AddLease(dn, s)
		s.Leases.Add(l)
		x.Engine.Changed(dn)
		if s.Leases.Len()-s.Leases.Revoking > MaxLeases {
			x.Revoke(s.Leases.Oldest())
		}
	}
	x.seq++ // the answer to an earlier revoke must not end this lease
	l.Seq, l.Kept = x.seq, kept
	out := &wire.Lease{Dir: x.Subtrees.KnownIno(dn.Parent()), Name: dn.Name(), Seq: l.Seq}
	if !dn.IsNull() {
		out.Ino = dn.Ino()
	}
	return out
}

// Reissue revokes the leases that the lock of dn does not allow.
func (x *Leases) Reissue(dn *cache.Dentry) {
	_, changing := dn.Lock[0].NextX()
	for _, l := range dn.Leases() {
		l.Kept = l.Kept && changing
		if !l.HolderIsNext() && !leaseAllowed(dn, l.Holder.ID()) {
			x.Revoke(l)
		}
	}
}

// RevokeAll revokes every lease on dn.
func (x *Leases) RevokeAll(dn *cache.Dentry) {
	for _, l := range dn.Leases() {
		x.Revoke(l)
	}
}

// Revoke revokes a lease, unless that has been done.
func (x *Leases) Revoke(l *cache.Lease) {
	if l.RevokedAt != 0 {
		return
	}
	s, dn := holder(l), l.Dentry()
	l.RevokedAt = x.Env.Now
	s.Leases.Revoking++
	x.Trace.Add(dn.Parent().Ino(), s, trace.Event{Kind: "lease-revoke", Name: dn.Name()})
	x.sendRevoke(l)
	x.revokes.add(Sent, Revoke{Session: s, Lease: l, Since: l.RevokedAt})
}

// sendRevoke names the whole directory, because a fragment may have been split since the grant.
func (x *Leases) sendRevoke(l *cache.Lease) {
	dir := x.Subtrees.KnownIno(l.Dentry().Parent())
	x.Sessions.Send(holder(l), 0, 0, &wire.LeaseRevoke{Dir: dir, Name: l.Dentry().Name(), Seq: l.Seq})
}

// OnAck ends a lease, unless the client means an earlier one.
func (x *Leases) OnAck(s *sessions.Session, m *wire.LeaseAck) {
	for _, ino := range append(x.Subtrees.ImportedFrags(m.Dir), m.Dir) {
		if in := x.Cache.Inode(ino); in != nil {
			if l := FindLease(in, m.Name, s); l != nil && l.Seq == m.Seq {
				x.Drop(l)
				return
			}
		}
	}
}

// FindLease returns the lease of s on a name in a directory, or nil. During a split or merge the
// name's fragment may be unknown, so all are searched.
func FindLease(in *cache.Inode, name string, s *sessions.Session) *cache.Lease {
	dn, _ := in.CachedName(name)
	if dn == nil && in.Dir() != nil && in.Dir().Header.From != 0 {
		dn = in.Dir().Lookup(name)
		for _, f := range in.Dir().Frags() {
			if f.Inode() != nil && f.Inode().Dir() != nil && (dn == nil || len(dn.Leases()) == 0) {
				dn = cmp.Or(f.Inode().Dir().Lookup(name), dn)
			}
		}
	}
	if dn == nil {
		return nil
	}
	return dn.LeaseOf(s)
}

// Drop ends a lease without asking.
func (x *Leases) Drop(l *cache.Lease) {
	if l.Dropped() {
		return
	}
	x.Cache.RemoveLease(l)
	holder(l).Leases.Remove(l)
	if l.RevokedAt != 0 {
		holder(l).Leases.Revoking--
	}
	x.Engine.Changed(l.Dentry())
	if l.HoldsFs {
		x.releaseFs(l.Dentry().Parent(), l.Holder.ID())
	}
}

func keptNames(m *wire.CapUpdate) []string { return m.Names[:min(len(m.Names), wire.MaxKept)] }

// loadNames reports whether all kept names are known. If not, it reads some and calls retry.
func (x *Leases) loadNames(in *cache.Inode, m *wire.CapUpdate, retry func()) bool {
	wait := x.Frags.Load(x.Cache.DirOf(in), keptNames(m))
	if wait != nil {
		wait(retry)
	}
	return wait == nil
}

// keepNames replaces Fs on a directory by leases without a gap, so the client's kernel can keep those
// names while others work in the directory. It reports whether Fs still counts as held.
func (x *Leases) keepNames(s *sessions.Session, in *cache.Inode, m *wire.CapUpdate) bool {
	dir := x.Cache.DirOf(in)
	held := cmp.Or(x.heldFs[dir][s.ID()], &heldFs{})
	held.answer = m
	for _, name := range keptNames(m) {
		if !wire.ValidName(name) || len(name) > wire.MaxName {
			continue
		}
		d, wait := x.Frags.DirFor(dir, name)
		must.Holdf(wait == nil, "%v: %q is not known", in, name)
		if d == nil {
			continue // exported since
		}
		dn := x.Cache.Dentry(d, name)
		x.grant(dn, s, true)
		by, changing := dn.Lock[0].NextX()
		if l := dn.LeaseOf(s); l != nil && !l.HoldsFs && changing && by.Client != s.ID() {
			l.HoldsFs = true
			held.leases++
			x.Revoke(l)
		}
		x.Refresh(dn)
	}
	if held.leases > 0 {
		if x.heldFs[dir] == nil {
			x.heldFs[dir] = map[uint64]*heldFs{}
		}
		x.heldFs[dir][s.ID()] = held
	}
	return held.leases > 0
}

// HoldsFs reports whether a revoke of Fs on dir waits for leases.
func (x *Leases) HoldsFs(dir *cache.Dir) bool { return x.heldFs[dir] != nil }

func (x *Leases) releaseFs(in *cache.Inode, client uint64) {
	clients := x.heldFs[in.Dir()]
	held := clients[client]
	if held.leases--; held.leases > 0 {
		return
	}
	delete(clients, client)
	if len(clients) == 0 {
		delete(x.heldFs, in.Dir())
	}
	if rec := in.Caps.Get(client); rec != nil && rec.Current(held.answer.CapID, held.answer.Mseq) {
		x.revokes.answer(rec, held.answer.Seq, rec.Issued&^caps.FileShared)
		x.Refresh(in)
	}
}
