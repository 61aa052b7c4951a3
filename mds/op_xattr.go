package mds

import (
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Flags of setxattr, as Linux's.
const (
	xattrCREATE  = 1
	xattrREPLACE = 2
)

// setxattr and rmxattr: ixattr x; an access ACL is mirrored in the mode, so iauth x too.
var opSetxattr = opDesc{
	name: "setxattr",
	plan: func(r *Rank, q *request.Request) errno.Code {
		if own := xattrOp(q); own != nil {
			return own.plan(r, q)
		}
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		q.In = in
		if e := checkXattrName(in, q.Xname); e != ok {
			return e
		}
		if len(q.Xval) > wire.MaxXattrValue {
			return eRANGE
		}
		if r.full() && q.Op == wire.OpSetxattr {
			return eNOSPC
		}
		if in.IsDir() {
			if e := q.FetchHeader(in); e != ok {
				return e
			}
		}
		q.Locks.X(&in.Lock[cache.LockXattr])
		if q.Xname == xattrACLAccess {
			q.Locks.X(&in.Lock[cache.LockAuth])
		}
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		if own := xattrOp(q); own != nil {
			return own.apply(r, q)
		}
		in := q.In
		v := &in.Rec
		q.DependOn(&in.Stamp)
		if flagsOf(q, in) != 0 {
			return ePERM
		}
		if disowned(q, in) {
			return eAGAIN
		}
		_, have := in.Rec.Xattr(q.Xname)
		mode, list := v.Mode, v.Xattrs
		remove := q.Op == wire.OpRmxattr
		if isACL(q.Xname) && !remove {
			if len(q.Xval) == 0 {
				remove = true
			} else {
				acl, err := parseACL(q.Xval)
				if err != nil {
					return eINVAL
				}
				if q.Xname == xattrACLAccess {
					mode = acl.applyToMode(mode)
					if q.Set&wire.SetKillSgid != 0 {
						mode &^= record.ModeSGID
					}
					remove = acl.equalsMode()
					have = have || remove
				}
			}
		}
		switch {
		case remove && !have:
			if isACL(q.Xname) {
				q.ReplyInode(q.In)
				return ok
			}
			return eNODATA
		case remove:
			list = record.DropXattr(list, q.Xname)
		case q.OpenFlags&xattrCREATE != 0 && have:
			return eEXIST
		case q.OpenFlags&xattrREPLACE != 0 && !have:
			return eNODATA
		default:
			list = record.SetXattr(list, q.Xname, q.Xval)
		}
		size := 0
		for i := range list {
			size += len(list[i].Key) + len(list[i].Val)
		}
		if size > wire.MaxXattrs {
			return eNOSPC
		}
		v.Mode, v.Xattrs = mode, list
		return r.commitXattrs(q, in)
	},
}

// commitXattrs journals the changed xattrs of in and answers q.
func (r *Rank) commitXattrs(q *request.Request, in *cache.Inode) errno.Code {
	in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, r.env.Wall)
	ent := r.updates.Begin()
	ent.AddInode(in)
	q.Commit(ent, in.Ino())
	if e := r.tellParts(q, in, false); e != ok {
		return e
	}
	q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in)})
	return ok
}

func checkXattrName(in *cache.Inode, name string) errno.Code {
	if len(name) > wire.MaxXattrName {
		return eRANGE
	}
	switch {
	case isACL(name):
		if in.IsLink() || name == xattrACLDefault && !in.IsDir() {
			if in.IsLink() {
				return eOPNOTSUPP
			}
			return eACCES
		}
		return ok
	case strings.HasPrefix(name, "user."):
		if !in.IsDir() && !in.IsReg() {
			return ePERM
		}
		if name == "user." {
			return eINVAL
		}
		return ok
	case strings.HasPrefix(name, "trusted."), strings.HasPrefix(name, "security."):
		return ok
	}
	return eOPNOTSUPP
}
