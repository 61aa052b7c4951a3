package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Clients check permissions. The rank checks that the facts they relied on still hold
// (wire.Expect), and enforces the immutable and append-only flags. A replayed request has passed
// these checks before.

// rebound reports whether the request's names lead to other inodes than its client expects.
func (q *request) rebound(name, newName wire.Ino) bool {
	x := q.Expect
	return x != nil && !q.replay && (x.Name != nil && *x.Name != name || x.NewName != nil && *x.NewName != newName)
}

// disowned reports whether the client wrongly expects the caller to own in.
func (q *request) disowned(in *cache.Inode) bool {
	return q.Expect != nil && !q.replay && q.Expect.Owner && in.Rec.UID != q.UID
}

// flagsOf returns the flags of in, which may be nil, that bind the request.
func (q *request) flagsOf(in *cache.Inode) wire.InodeFlags {
	if in == nil || q.replay {
		return 0
	}
	return in.Rec.Flags()
}

// permitName checks a change of dn: an append-only directory takes new entries only.
func (q *request) permitName(dn *cache.Dentry, in *cache.Inode) errno {
	if !q.replay && frozenByFlags(dn) || q.flagsOf(in) != 0 {
		q.restOn(&dn.Parent().Stamp)
		return ePERM
	}
	return ok
}

func frozenByFlags(d *cache.Dentry) bool {
	flags := d.Parent().Rec.Flags()
	return flags&wire.InodeImmutable != 0 || flags != 0 && !d.IsNull()
}

// permitRename checks a rename within one rank.
func (q *request) permitRename() errno {
	var replaced wire.Ino
	if q.in2 != nil {
		replaced = q.in2.Ino()
	}
	switch {
	case q.rebound(q.in.Ino(), replaced):
		return eAGAIN
	case q.in == q.in2:
		return ok
	case q.permitName(q.dn, q.in) != ok:
		return ePERM
	}
	return q.permitName(q.dn2, q.in2)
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
