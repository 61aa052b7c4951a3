package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Clients check permissions. The rank checks that the facts they relied on still hold
// (wire.Expect), and enforces the immutable and append-only flags. A replayed request has passed
// these checks before.

// rebound reports whether the request's names lead to other inodes than its client expects.
func rebound(q *request.Request, name, newName wire.Ino) bool {
	x := q.Expect
	return x != nil && !q.Replayed && (x.Name != nil && *x.Name != name || x.NewName != nil && *x.NewName != newName)
}

// disowned reports whether the client wrongly expects the caller to own in.
func disowned(q *request.Request, in *cache.Inode) bool {
	return q.Expect != nil && !q.Replayed && q.Expect.Owner && in.Rec.UID != q.UID
}

// flagsOf returns the flags of in, which may be nil, that bind the request.
func flagsOf(q *request.Request, in *cache.Inode) wire.InodeFlags {
	if in == nil || q.Replayed {
		return 0
	}
	return in.Rec.Flags()
}

// permitName checks a change of dn: an append-only directory takes new entries only.
func permitName(q *request.Request, dn *cache.Dentry, in *cache.Inode) errno.Code {
	if !q.Replayed && frozenByFlags(dn) || flagsOf(q, in) != 0 {
		q.DependOn(&dn.Parent().Stamp)
		return ePERM
	}
	return ok
}

func frozenByFlags(d *cache.Dentry) bool {
	flags := d.Parent().Rec.Flags()
	return flags&wire.InodeImmutable != 0 || flags != 0 && !d.IsNull()
}

// permitRename checks a rename within one rank.
func permitRename(q *request.Request) errno.Code {
	var replaced wire.Ino
	if q.In2 != nil {
		replaced = q.In2.Ino()
	}
	switch {
	case rebound(q, q.In.Ino(), replaced):
		return eAGAIN
	case q.In == q.In2:
		return ok
	case permitName(q, q.Dn, q.In) != ok:
		return ePERM
	}
	return permitName(q, q.Dn2, q.In2)
}

// forbiddenByFlags checks one rank's part of a transaction. Fragments move whatever the flags of
// their directory are.
func (p *part) forbiddenByFlags() bool {
	if p.decided {
		return false
	}
	for i := range p.names {
		if n := &p.names[i]; n.changes() && !n.dn.IsFrag() && frozenByFlags(n.dn) {
			return true
		}
	}
	for i := range p.inodes {
		x := &p.inodes[i]
		if _, fragment := cache.FragNumber(x.Got.Name); !fragment && x.in.Rec.Flags() != 0 {
			return true
		}
	}
	return false
}
