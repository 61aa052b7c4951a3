package mds

import (
	"cmp"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

func lessee(l *cache.Lease) *sessions.Session { return l.Holder.(*sessions.Session) }

// leaseFor gives s a lease on the name, or nil: the row of dn must allow it, and a client
// that holds Fs on the directory needs none. A reply that repeats a lease repeats its seq.
func (r *Rank) leaseFor(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if s == nil || hasFs(dn, s) || locker.Allowed(dn, s.ID())&locker.Lease == 0 || r.subtrees.Freezing(dn.Dir().Inode()) {
		return nil
	}
	return r.lease(dn, s, false)
}

// hasFs: s may trust every name of the directory.
func hasFs(d *cache.Dentry, s *sessions.Session) bool {
	rec := d.Parent().Caps.Get(s.ID())
	return rec != nil && rec.Pending.Has(caps.FileShared)
}

// lease is a lease whatever the row says; with own it does not count until the row is at rest.
func (r *Rank) lease(dn *cache.Dentry, s *sessions.Session, own bool) *wire.Lease {
	if s == nil || s.State() != sessions.Open || dn.Dropped() {
		return nil
	}
	l := dn.LeaseOf(s)
	if l != nil && l.RevokedAt != 0 {
		return nil
	}
	// A seq per reply: an ack of an earlier revoke must not end a lease given later.
	r.leaseSeq++
	if l == nil {
		l = r.cache.AddLease(dn, s)
		s.Leases.Add(l)
		r.engine.Changed(dn)
		if s.Leases.Len()-s.Leases.Revoking > maxLeases {
			r.askLease(s.Leases.Oldest())
		}
	}
	l.Seq = r.leaseSeq
	l.Kept = own
	out := &wire.Lease{Dir: r.subtrees.KnownIno(dn.Parent()), Name: dn.Name(), Seq: l.Seq}
	if !dn.IsNull() {
		out.Ino = dn.Ino()
	}
	return out
}

// leaseOwn is leaseFor for the author of a change that was just made: the row will allow it
// when the xlock is gone. Not when somebody waits for the name, who would ask for it at once.
func (r *Rank) leaseOwn(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if dn.Lock[0].Contended() || r.subtrees.Freezing(dn.Dir().Inode()) {
		return nil
	}
	return r.leaseMoved(dn, s)
}

// leaseMoved is leaseOwn for the new name of a rename, in any case: the author's kernel may
// trust the new name as it did the old one.
func (r *Rank) leaseMoved(dn *cache.Dentry, s *sessions.Session) *wire.Lease {
	if s == nil || hasFs(dn, s) {
		return nil
	}
	return r.lease(dn, s, true)
}

// owing is a session that has answered a REVOKE of Fs with names to be kept, of which n are being
// changed by others at this moment. Their xlock was taken when Fs covered the name, so it does not
// wait for a lease that comes now: Fs counts as held until these leases are given up.
type owing struct {
	n     int
	capID uint64
	mseq  uint32
	seq   uint32
}

// keepNames turns a client's trust in names from Fs of their directory to leases: it goes on
// without a gap. What a row does not allow is asked back like any other lease. A kernel that
// was told of the names need not hear of the change, and an author of changes keeps what it
// knows of a directory that others work in. It returns the bits that count as held still.
func (r *Rank) keepNames(s *sessions.Session, in *cache.Inode, m *wire.CapUpdate) caps.Bits {
	o := r.fsOwed[r.cache.DirOf(in)][s]
	for _, n := range m.Names[:min(len(m.Names), wire.MaxKept)] {
		if !wire.ValidName(n) || len(n) > wire.MaxName {
			continue
		}
		at, wait := r.frags.DirFor(in.Dir(), n)
		must.Holdf(wait == nil, "%v: the place of %q is not known", in, n)
		if at == nil {
			continue // another rank's by now
		}
		dn := r.cache.Dentry(at, n)
		r.lease(dn, s, true)
		if l := dn.LeaseOf(s); l != nil && !l.HoldsFs {
			if by, ok := dn.Lock[0].NextX(); ok && by.Client != s.ID() {
				l.HoldsFs = true
				if l.RevokedAt == 0 {
					r.askLease(l)
				}
				if o == nil {
					o = &owing{}
					if r.fsOwed[in.Dir()] == nil {
						r.fsOwed[in.Dir()] = map[*sessions.Session]*owing{}
					}
					r.fsOwed[in.Dir()][s] = o
				}
				o.n++
			}
		}
		r.engine.Changed(dn)
		r.engine.Reissue(dn)
	}
	if o == nil {
		return 0
	}
	o.capID, o.mseq, o.seq = m.CapID, m.Mseq, m.Seq
	return caps.FileShared
}

// owesLess ends what one lease had to do with Fs of its directory.
func (r *Rank) owesLess(l *cache.Lease) {
	in := l.Dentry().Parent()
	o := r.fsOwed[in.Dir()][lessee(l)]
	if o.n--; o.n > 0 {
		return
	}
	if delete(r.fsOwed[in.Dir()], lessee(l)); len(r.fsOwed[in.Dir()]) == 0 {
		delete(r.fsOwed, in.Dir())
	}
	rec := in.Caps.Get(lessee(l).ID())
	if rec == nil || !rec.Current(o.capID, o.mseq) {
		return
	}
	rec.Answer(o.seq, rec.Issued&^caps.FileShared)
	if !rec.Revoking() {
		r.revokes.Unblock(ask{rec: rec})
	}
	r.engine.Changed(in)
	r.engine.Reissue(in)
}

// author is the session of who asked for q, perhaps by way of another rank.
func (q *request) author() *sessions.Session {
	if q.prep != nil && q.prep.author != nil {
		return q.prep.author
	}
	return q.sess
}

// keepLeases lets the author keep its leases on the names that it holds x: until the row is
// at rest they stand in nobody's way, and then it most often allows them.
func (q *request) keepLeases() {
	for _, dn := range q.pinnedDn[:q.nDn] {
		if len(dn.Leases()) > 0 && dn.Lock[0].HeldBy(q.set.Owner) == locker.X {
			if l := dn.LeaseOf(q.author()); l != nil && l.RevokedAt == 0 {
				l.Kept = true
			}
		}
	}
}

// recheckLeases looks again at the names that q was to change: a lease of its author that
// counted for nothing meanwhile counts again.
func (r *Rank) recheckLeases(q *request) {
	for _, dn := range q.pinnedDn[:q.nDn] {
		if len(dn.Leases()) > 0 {
			if l := dn.LeaseOf(q.author()); l != nil {
				r.engine.Changed(dn)
				r.engine.Reissue(dn)
			}
		}
	}
}

// runAgain runs a request that has waited. What it holds of names it may let go before it has looked them up again,
// since the other directory is on its way to another rank, say: its author's leases count again then, too.
func (r *Rank) runAgain(q *request) {
	q.woken = false
	var names [8]*cache.Dentry
	n := 0
	for i := 0; q.alive && i < q.set.Len(); i++ {
		if dn, is := q.set.At(i).Object().(*cache.Dentry); is && len(dn.Leases()) > 0 && n < len(names) {
			names[n] = dn
			n++
		}
	}
	r.run(q)
	for _, dn := range names[:n] {
		if !dn.Dropped() {
			r.engine.Changed(dn)
			r.engine.Reissue(dn)
		}
	}
}

// dropLease forgets a lease and lets the name's lock know.
func (r *Rank) dropLease(l *cache.Lease) {
	if l.Dropped() {
		return
	}
	r.cache.RemoveLease(l)
	lessee(l).Leases.Remove(l)
	if l.RevokedAt != 0 {
		lessee(l).Leases.Revoking--
	}
	r.engine.Changed(l.Dentry())
	if l.HoldsFs {
		r.owesLess(l)
	}
}

// reissueDentry asks back the leases that the row of dn no longer allows.
func (r *Rank) reissueDentry(dn *cache.Dentry) {
	if _, ok := dn.Lock[0].NextX(); !ok {
		for _, l := range dn.Leases() {
			l.Kept = false // the row is at rest: it allows the lease, or it does not
		}
	}
	for _, l := range dn.Leases() {
		if l.RevokedAt != 0 || l.HolderIsNext() || locker.Allowed(dn, lessee(l).ID())&locker.Lease != 0 {
			continue
		}
		r.askLease(l)
	}
}

// askLease asks one back.
func (r *Rank) askLease(l *cache.Lease) {
	if l == nil {
		return
	}
	l.RevokedAt = r.env.Now
	lessee(l).Leases.Revoking++
	r.trace.Add(l.Dentry().Parent().Rec.Ino, lessee(l), trace.Event{Kind: "lease-revoke", Name: l.Dentry().Name()})
	r.sendAsk(l)
	r.revokes.Add(sessions.Sent, ask{lease: l}, r.env.Now)
}

// sendAsk names the directory as its users know it: a part may have been divided since the lease was given.
func (r *Rank) sendAsk(l *cache.Lease) {
	r.sessions.Send(lessee(l), 0, 0, &wire.LeaseRevoke{Dir: r.subtrees.KnownIno(l.Dentry().Parent()), Name: l.Dentry().Name(), Seq: l.Seq})
}

// maxLeases bounds the names that one session keeps in the cache, absent ones above all.
const maxLeases = 10_000

// onLeaseAck ends a lease, unless the client speaks of an earlier one.
func (r *Rank) onLeaseAck(s *sessions.Session, m *wire.LeaseAck) {
	for _, ino := range append(r.subtrees.ImportedFrags(m.Dir), m.Dir) {
		if in := r.cache.Inode(ino); in != nil {
			if l := leaseOn(in, m.Name, s); l != nil && l.Seq == m.Seq {
				r.dropLease(l)
				return
			}
		}
	}
}

// leaseOn is the lease of s on a name of directory in; nil: it has none. Names may be about to move between fragments,
// with what that needs not read yet: then nobody can say where this one belongs, but the lease is in one of them.
func leaseOn(in *cache.Inode, name string, s *sessions.Session) *cache.Lease {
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
