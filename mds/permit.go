package mds

import "github.com/capstan-fs/capstan/wire"

// Clients check permissions. The rank checks that the facts they relied on still hold
// (wire.Expect), and enforces the immutable and append-only flags. A replayed request has passed
// these checks before.

// rebound reports whether the request's names lead to other inodes than its client expects.
func (q *request) rebound(name, newName wire.Ino) bool {
	x := q.Expect
	return x != nil && !q.replay && (x.Name != nil && *x.Name != name || x.NewName != nil && *x.NewName != newName)
}

// disowned reports whether the client wrongly expects the caller to own in.
func (q *request) disowned(in *inode) bool {
	return q.Expect != nil && !q.replay && q.Expect.Owner && in.rec.UID != q.UID
}

// flagsOf returns the flags of in, which may be nil, that bind the request.
func (q *request) flagsOf(in *inode) wire.InodeFlags {
	if in == nil || q.replay {
		return 0
	}
	return in.rec.Flags()
}

// permitName checks a change of dn: an append-only directory takes new entries only.
func (q *request) permitName(dn *dentry, in *inode) errno {
	if !q.replay && dn.frozenByFlags() || q.flagsOf(in) != 0 {
		q.restOn(&dn.up().rest)
		return ePERM
	}
	return ok
}

func (d *dentry) frozenByFlags() bool {
	flags := d.up().rec.Flags()
	return flags&wire.InodeImmutable != 0 || flags != 0 && !d.isNull()
}

// permitRename checks a rename within one rank.
func (q *request) permitRename() errno {
	var replaced wire.Ino
	if q.in2 != nil {
		replaced = q.in2.ino()
	}
	switch {
	case q.rebound(q.in.ino(), replaced):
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
		if n := &p.names[i]; n.changes() && !n.dn.isFrag() && n.dn.frozenByFlags() {
			return true
		}
	}
	for i := range p.inodes {
		x := &p.inodes[i]
		if _, fragment := fragNumber(x.Got.Name); !fragment && x.in.rec.Flags() != 0 {
			return true
		}
	}
	return false
}
