package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Lookup of "." and ".." finds an inode by number: what a file handle holds
// (name_to_handle_at, knfsd) when no cache knows the inode any more. The index says where it
// is at home. A number is never given out twice, so it needs no generation; one that is gone,
// or has no name left, is stale.
//
// Request.Other, when set, is the root of the asker's mount: what has no name at or below it
// is stale too, or a handle would lead out of a mounted sub-directory (inside.go).

func (r *Rank) planByNumber(q *request.Request) errno.Code {
	in, e := q.Inode(q.Ino)
	if e != ok {
		return e
	}
	q.Far = nil
	if q.Name == ".." {
		if !in.IsDir() {
			return eNOTDIR
		}
		if in.Ino() == q.Other {
			return eSTALE // nothing is above the root of a mount
		}
		p := in.Parent()
		if m := r.aboveFar(in, p); m != nil {
			if e := r.mustBeInside(q, in); e != ok {
				return e
			}
			q.Far, q.Dn, q.In = &wire.Far{Ino: m.Parent, Rank: m.Rank}, nil, nil
			return ok
		}
		if p != nil && !p.IsSystem() { // else the root's, or of one that is removed
			if in, e = q.Inode(p.Ino()); e != ok {
				return e
			}
		}
	}
	if in.IsStray() {
		q.Stamp = max(q.Stamp, issuer.StampFor(in, q.Session, wire.MaskLink))
		return eSTALE
	}
	if e := r.mustBeInside(q, in); e != ok {
		return e
	}
	q.Dn, q.In = nil, in
	if in.IsDir() {
		return q.FetchHeader(in)
	}
	return ok
}

// aboveFar is how a directory came here, when the one above it, p, is another rank's.
func (r *Rank) aboveFar(in, p *cache.Inode) *subtree.Row {
	if m := r.subtrees.Get(in.Ino()); m != nil && m.State == record.Imported {
		return m
	}
	if p != nil {
		return r.subtrees.FragRow(p)
	}
	return nil
}

// mustBeInside refuses what lies outside of the asker's mount.
func (r *Rank) mustBeInside(q *request.Request, in *cache.Inode) errno.Code {
	if q.Other == 0 {
		return ok
	}
	if yes, e := r.inside(q, in, q.Other); yes || e != ok {
		return e
	}
	return eSTALE
}
