package mds

import (
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// rename: one entry moves the binding and disposes of what it replaces. dn is the source
// name, dn2 the destination; in what moves, in2 what is replaced (or exchanged).
var opRename = opDesc{
	name: "rename",
	plan: func(r *Rank, q *request.Request) errno.Code {
		if q.RenameFlags&^(wire.RenameNoReplace|wire.RenameExchange|wire.RenameWhiteout) != 0 ||
			q.RenameFlags&wire.RenameExchange != 0 && q.RenameFlags != wire.RenameExchange {
			return eINVAL
		}
		sd, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		dd, e := q.Dir(q.NewDir)
		if e == eXDEV {
			return r.together(q, q.Remote.Ino)
		}
		if e != ok {
			return e
		}
		if q.Dn, e = q.Lookup(sd, q.Name); e != ok {
			return e
		}
		switch q.Dn2, e = q.Lookup(dd, q.NewName); {
		case e == redirected:
			return r.together(q, 0)
		case e != ok:
			return e
		}
		q.In, q.In2 = nil, nil
		q.Locks.X(&q.Dn.Lock[0])
		q.Locks.X(&q.Dn2.Lock[0])
		if q.Dn.IsNull() {
			return ok
		}
		if q.Dn.IsForeignDir() || q.Dn.IsForeignFile() || q.Dn2.IsForeignDir() || q.Dn2.IsForeignFile() {
			return r.together(q, 0)
		}
		if q.In, e = q.Follow(q.Dn); e != ok {
			q.DependOn(&q.Dn.Stamp)
			return e
		}
		r.wrNames(q, sd)
		r.wrNames(q, dd)
		q.Locks.X(r.replicas.Ancestors.Lock(q.In))
		q.Locks.X(&q.In.Lock[cache.LockLink])
		if !q.Dn2.IsNull() {
			if q.In2, e = q.Follow(q.Dn2); e != ok {
				return e
			}
			if q.In2 != q.In && q.RenameFlags&^wire.RenameWhiteout == 0 {
				if e := r.planLoss(q, q.In2, q.In2.IsDir()); e != ok {
					return e
				}
			} else if q.In2 != q.In {
				q.Locks.X(r.replicas.Ancestors.Lock(q.In2))
				q.Locks.X(&q.In2.Lock[cache.LockLink])
			}
		}
		if sd == dd {
			return ok
		}
		over := false // the way up that must not have what is moved
		if q.In.IsDir() {
			over, e = r.leaves(q, dd, sd)
		}
		if e == ok && !over && q.RenameFlags&wire.RenameExchange != 0 && q.In2 != nil && q.In2.IsDir() {
			over, e = r.leaves(q, sd, dd)
		}
		if e == ok && over {
			return r.together(q, 0) // that nothing comes to lie below itself others must help to see
		}
		return e
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		src, dst, in, old := q.Dn, q.Dn2, q.In, q.In2
		q.DependOn(&src.Stamp)
		q.DependOn(&dst.Stamp)
		q.DependOn(&src.Parent().Stamp)
		q.DependOn(&dst.Parent().Stamp)
		if src.IsNull() {
			return eNOENT
		}
		q.DependOn(&in.Stamp)
		if dst.Parent().IsStray() {
			return eNOENT
		}
		if in.IsDir() || old != nil && old.IsDir() {
			// That nothing moves below itself rests on where the directories above are.
			restOnPath(q, dst.Parent())
			restOnPath(q, src.Parent())
		}
		exchange := q.RenameFlags&wire.RenameExchange != 0
		if old != nil {
			q.DependOn(&old.Stamp)
		}
		if e := permitRename(q); e != ok {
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
					q.DependOn(&old.ContentsStamp)
					if old.Dir().Header.Entries != 0 {
						return eNOTEMPTY
					}
				}
			}
		}
		if old == in { // two names of one inode, or the same name twice: nothing happens
			q.ReplyInode(q.In)
			return ok
		}
		if r.cfg.Wrong.Has(wrong.LostRename) && r.Counts().Requests%3 == 0 {
			q.ReplyInode(q.In)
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
		q.Commit(ent, in.Ino())
		if src.Parent() != dst.Parent() {
			r.indexSoon(in)
			if exchange {
				r.indexSoon(old)
			}
		}
		rep := &wire.Reply{Tid: q.Tid, Dir: q.StatDir(src.Parent())}
		if dst.Parent() != src.Parent() {
			rep.Dir2 = q.StatDir(dst.Parent())
		}
		shown := in
		if old != nil && !exchange {
			shown = old
		}
		if shown.Caps.Get(uint64(q.Session.ID())) != nil {
			rep.Target = q.Stat(shown)
		}
		rep.Lease = r.leases.GrantRenamed(dst, q.Session)
		if exchange {
			r.leases.GrantRenamed(src, q.Session) // so that it is asked back before the name changes; the author needs no word of it
		}
		if whiteout != 0 {
			q.Stamp = max(q.Stamp, q.Pos) // a replay would give the whiteout another number
		}
		q.Reply(rep)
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
	r.stats.Count(src, -1)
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
	r.stats.Count(a, -1)
	r.stats.Count(b, -1)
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
	r.stats.Count(dn, +1)
	r.placeMoved(dn)
}

// moveBack lets a back-pointer follow its name. It keeps its place in the list, for the first
// one is charged.
func (r *Rank) moveBack(in *cache.Inode, from, to *cache.Dentry) {
	in.Rec.ReplaceBack(r.subtrees.Backpointer(from), r.subtrees.Backpointer(to))
}

// restOnPath makes the answer wait for what others did to the names above in.
func restOnPath(q *request.Request, in *cache.Inode) {
	for ; in != nil && in.Primary() != nil; in = in.Parent() {
		q.DependOn(&in.Primary().Stamp)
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
