package mds

import (
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// rename: one entry moves the binding and disposes of what it replaces. dn is the source
// name, dn2 the destination; in what moves, in2 what is replaced (or exchanged).
var opRename = opDesc{
	name: "rename",
	plan: func(r *Rank, q *request) errno {
		if q.RenameFlags&^(wire.RenameNoReplace|wire.RenameExchange|wire.RenameWhiteout) != 0 ||
			q.RenameFlags&wire.RenameExchange != 0 && q.RenameFlags != wire.RenameExchange {
			return eINVAL
		}
		sd, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		dd, e := r.dirOfRequest(q, q.NewDir)
		if e == eXDEV {
			return r.together(q, q.away)
		}
		if e != ok {
			return e
		}
		if q.dn, e = r.nameOf(q, sd, q.Name); e != ok {
			return e
		}
		switch q.dn2, e = r.nameOf(q, dd, q.NewName); {
		case e == redirected:
			return r.together(q, 0)
		case e != ok:
			return e
		}
		q.in, q.in2 = nil, nil
		q.set.X(&q.dn.Lock[0])
		q.set.X(&q.dn2.Lock[0])
		if q.dn.IsNull() {
			return ok
		}
		if q.dn.IsForeignDir() || q.dn.IsForeignFile() || q.dn2.IsForeignDir() || q.dn2.IsForeignFile() {
			return r.together(q, 0)
		}
		if q.in, e = r.target(q, q.dn); e != ok {
			q.restOn(&q.dn.Stamp)
			return e
		}
		r.wrNames(q, sd)
		r.wrNames(q, dd)
		q.set.X(r.policy(q.in))
		q.set.X(&q.in.Lock[cache.LockLink])
		if !q.dn2.IsNull() {
			if q.in2, e = r.target(q, q.dn2); e != ok {
				return e
			}
			if q.in2 != q.in && q.RenameFlags&^wire.RenameWhiteout == 0 {
				if e := r.planLoss(q, q.in2, q.in2.IsDir()); e != ok {
					return e
				}
			} else if q.in2 != q.in {
				q.set.X(r.policy(q.in2))
				q.set.X(&q.in2.Lock[cache.LockLink])
			}
		}
		if sd == dd {
			return ok
		}
		over := false // the way up that must not have what is moved
		if q.in.IsDir() {
			over, e = r.leaves(q, dd, sd)
		}
		if e == ok && !over && q.RenameFlags&wire.RenameExchange != 0 && q.in2 != nil && q.in2.IsDir() {
			over, e = r.leaves(q, sd, dd)
		}
		if e == ok && over {
			return r.together(q, 0) // that nothing comes to lie below itself others must help to see
		}
		return e
	},
	apply: func(r *Rank, q *request) errno {
		src, dst, in, old := q.dn, q.dn2, q.in, q.in2
		q.restOn(&src.Stamp)
		q.restOn(&dst.Stamp)
		q.restOn(&src.Parent().Stamp)
		q.restOn(&dst.Parent().Stamp)
		if src.IsNull() {
			return eNOENT
		}
		q.restOn(&in.Stamp)
		if dst.Parent().IsStray() {
			return eNOENT
		}
		if in.IsDir() || old != nil && old.IsDir() {
			// That nothing moves below itself rests on where the directories above are.
			q.restOnPath(dst.Parent())
			q.restOnPath(src.Parent())
		}
		exchange := q.RenameFlags&wire.RenameExchange != 0
		if old != nil {
			q.restOn(&old.Stamp)
		}
		if e := q.permitRename(); e != ok {
			return e
		}
		// The shape of the tree cannot change inside this step, so a walk up decides.
		if in.IsDir() && r.isBelow(dst.Parent(), in) {
			return eINVAL
		}
		if exchange {
			if old == nil {
				return eNOENT
			}
			if old.IsDir() && r.isBelow(src.Parent(), old) {
				return eINVAL
			}
		} else if old != nil {
			if q.RenameFlags&wire.RenameNoReplace != 0 {
				return eEXIST
			}
			if old != in {
				switch {
				case old.IsDir() && r.isBelow(src.Parent(), old):
					return eNOTEMPTY
				case in.IsDir() && !old.IsDir():
					return eNOTDIR
				case !in.IsDir() && old.IsDir():
					return eISDIR
				case old.IsDir():
					q.restOn(&old.ContentsStamp)
					if old.Dir().Header.Entries != 0 {
						return eNOTEMPTY
					}
				}
			}
		}
		if old == in { // two names of one inode, or the same name twice: nothing happens
			r.replyNoChange(q)
			return ok
		}
		if r.cfg.Wrong.Has(wrong.LostRename) && r.counts.Requests%3 == 0 {
			r.replyNoChange(q)
			return ok
		}
		if in.Rec.BackBytes() > record.MaxBackBytes+1<<19 || old != nil && exchange && old.Rec.BackBytes() > record.MaxBackBytes+1<<19 {
			return eMLINK // short names that become long ones
		}
		whiteout, e := r.whiteoutIno(q)
		if e != ok {
			return e
		}
		ent := r.updates.Begin()
		if exchange {
			r.exchange(ent, src, dst)
		} else {
			if old != nil {
				r.loseName(ent, dst, old)
			}
			r.moveName(ent, src, dst)
			r.leaveWhiteout(ent, q, src, whiteout)
		}
		r.touchDir(src.Dir())
		if dst.Dir() != src.Dir() {
			r.touchDir(dst.Dir())
		}
		q.pos = r.sessions.Commit(ent, q.sess, q.Tid, in.Ino(), q.rest)
		if src.Parent() != dst.Parent() {
			r.indexSoon(in)
			if exchange {
				r.indexSoon(old)
			}
		}
		rep := &wire.Reply{Tid: q.Tid, Dir: r.showDir(q, src.Parent())}
		if dst.Parent() != src.Parent() {
			rep.Dir2 = r.showDir(q, dst.Parent())
		}
		shown := in
		if old != nil && !exchange {
			shown = old
		}
		if shown.Caps.Get(uint64(q.sess.ID())) != nil {
			rep.Target = r.show(q, shown, wire.MaskAll)
		}
		rep.Lease = r.leases.GrantRenamed(dst, q.sess)
		if exchange {
			r.leases.GrantRenamed(src, q.sess) // so that it is asked back before the name changes; the author needs no word of it
		}
		if whiteout != 0 {
			q.rest = max(q.rest, q.pos) // a replay would give the whiteout another number
		}
		r.reply(q, rep)
		if old != nil {
			r.noteStray(old)
		}
		return ok
	},
}

// moveName gives what src leads to the name dst, which is null.
func (r *Rank) moveName(ent *entry, src, dst *cache.Dentry) {
	in, kind, charge := src.Inode(), src.Kind(), src.Charge()
	if kind == record.Remote {
		r.moveBack(in, src, dst)
	}
	r.count(src, -1)
	r.cache.Unbind(src)
	r.bindMoved(dst, kind, in, charge)
	in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, r.env.Wall)
	in.Rec.Change++
	ent.AddDentry(src)
	ent.AddDentry(dst)
	ent.AddDentry(in.Primary()) // the back-pointers of one that lives in links/
}

// exchange swaps what two names lead to.
func (r *Rank) exchange(ent *entry, a, b *cache.Dentry) {
	ia, ka, ca := a.Inode(), a.Kind(), a.Charge()
	ib, kb, cb := b.Inode(), b.Kind(), b.Charge()
	if ka == record.Remote {
		r.moveBack(ia, a, b)
	}
	if kb == record.Remote {
		r.moveBack(ib, b, a)
	}
	r.count(a, -1)
	r.count(b, -1)
	r.cache.Unbind(a)
	r.cache.Unbind(b)
	r.bindMoved(b, ka, ia, ca)
	r.bindMoved(a, kb, ib, cb)
	for _, x := range [...]struct {
		in *cache.Inode
		dn *cache.Dentry
	}{{ia, b}, {ib, a}} {
		x.in.Rec.Ctime = wire.MaxTime(x.in.Rec.Ctime, r.env.Wall)
		x.in.Rec.Change++
		ent.AddDentry(x.dn)
		ent.AddDentry(x.in.Primary())
	}
}

// bindMoved is bind for what has left another name, whose charge comes along.
func (r *Rank) bindMoved(dn *cache.Dentry, kind record.Kind, in *cache.Inode, charge *record.Charge) {
	r.cache.Bind(dn, kind, in)
	if charge != nil {
		dn.SetCharge(charge.Bytes)
		dn.Dir().AddRstat(record.Rstat{RCtime: in.Rec.Rstat().RCtime}) // by another rank's clock, perhaps
	}
	r.count(dn, +1)
	r.placeMoved(dn)
}

// moveBack lets a back-pointer follow its name. It keeps its place in the list, for the first
// one is charged.
func (r *Rank) moveBack(in *cache.Inode, from, to *cache.Dentry) {
	in.Rec.ReplaceBack(r.subtrees.Backpointer(from), r.subtrees.Backpointer(to))
}

// restOnPath makes the answer wait for what others did to the names above in.
func (q *request) restOnPath(in *cache.Inode) {
	for ; in != nil && in.Primary() != nil; in = in.Parent() {
		q.restOn(&in.Primary().Stamp)
	}
}

// isBelow reports whether in is dir or lies below it.
func (r *Rank) isBelow(in, dir *cache.Inode) bool {
	for ; in != nil; in = in.Parent() {
		if in == dir {
			return true
		}
	}
	return false
}
