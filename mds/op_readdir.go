package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	readdirMax   = 1024
	readdirBytes = 1 << 20 // about; xattrs come along with Xs
)

// readdir: entries in cookie order under the directory's ifile rd. What is readable now of
// each inode comes along; nothing is taken back from anybody for it.
var opReaddir = opDesc{
	name: "readdir",
	plan: func(r *Rank, q *request.Request) errno.Code {
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		if e := q.Admit(); e != ok {
			return e
		}
		if wait := r.frags.List(r.cache.DirOf(up), &ext(q).list, q.Cookie+1, r.listMax(q.Max)); wait != nil {
			return q.AwaitRead(wait)
		}
		if ext(q).list.Foreign() && ext(q).list.End() == q.Cookie+1 {
			return q.RedirectToFrag(up.Dir(), ext(q).list.End())
		}
		for _, d := range ext(q).list.Dirs() {
			if x := r.subtrees.FrozenFrag(d); x != nil {
				return q.AwaitExport(x)
			}
		}
		if e := r.loadWindow(q, &ext(q).list); e != ok {
			return e
		}
		q.In = up
		q.Locks.Rd(&up.Lock[cache.LockFile])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		if ext(q).list.Restart(q.In.Dir()) {
			// Fragments without names were left behind, and the next ones read. A name may have come there since, and
			// who gets Fs with the listing takes it for all there is.
			q.Requeue()
			return q.Park("directory is being read")
		}
		if ext(q).list.Foreign() { // fragments here that come before it have no names
			return q.RedirectToFrag(q.In.Dir(), ext(q).list.End())
		}
		n := r.listMax(q.Max)
		list := r.frags.Entries(&ext(q).list, n+1)
		rep := &wire.Reply{Tid: q.Tid, End: ext(q).list.Last(), Entries: make([]wire.DirEntry, 0, min(n, len(list)))}
		q.DependOn(&q.In.ContentsStamp) // the set: names that are not there any more included
		q.DependOn(&q.In.Stamp)
		size := 0
		for _, dn := range list {
			if len(rep.Entries) == n || size > readdirBytes {
				rep.End = false
				break
			}
			q.DependOn(&dn.Stamp)
			e := wire.DirEntry{Name: dn.Name(), Ino: dn.Ino(), Mode: dn.Type(), Cookie: dn.Cookie()}
			in := dn.Inode()
			if in == nil {
				if in = r.cache.Inode(dn.Ino()); in != nil && in.IsStub() {
					in = nil
				}
			}
			if in != nil && (!in.IsDir() || in.Dir() != nil && in.Dir().HasHeader()) {
				st, stamp := r.caps.Stat(in, q.Session, wire.MaskAll, 0)
				e.Stat = st
				for i := range st.Xattrs {
					size += len(st.Xattrs[i].Key) + len(st.Xattrs[i].Val)
				}
				size += 160 + len(st.Target)
				q.Stamp = max(q.Stamp, stamp)
				e.Lease = r.leases.Grant(dn, q.Session)
			}
			rep.Entries = append(rep.Entries, e)
			size += 40 + 2*len(dn.Name())
		}
		q.Listed = len(rep.Entries)
		if r.subtrees.FragRow(q.In) == nil { // users do not know a fragment, and have no caps on one
			rep.Dir = q.Stat(q.In)
		}
		// The client knows whether it held Fs since cookie 0; the rank only says that this
		// part ends the listing and that Fs is held now.
		rep.Complete = rep.End && q.Cookie == 0
		q.Reply(rep)
		return ok
	},
}

// listMax is how many inodes one part of a listing may bring in: a small part of the cache.
func (r *Rank) listMax(asked uint32) int {
	n := int(min(max(r.cache.Limit()/32/cache.CapBytes(), 16), readdirMax))
	if asked > 0 {
		n = min(n, int(asked))
	}
	return n
}

// loadWindow reads the inodes that a part of a listing shows and that are not cached, in one
// operation: a walk of a directory larger than the cache does not read them one by one.
func (r *Rank) loadWindow(q *request.Request, w *dirfrag.Listing) errno.Code {
	if ext(q).windowed {
		return ok
	}
	ext(q).windowed = true
	var bare []*cache.Dentry
	for _, dn := range r.frags.Entries(w, r.listMax(q.Max)) {
		if dn.Kind() == record.Primary && dn.Inode() == nil && !dn.Loading() {
			bare = append(bare, dn)
		}
	}
	if len(bare) == 0 {
		return ok
	}
	r.cache.LoadInodes(bare, q.Waker())
	return q.Park("inodes are being read")
}
