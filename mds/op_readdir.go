package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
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
	plan: func(r *Rank, q *request) errno {
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		if e := r.admit(q); e != ok {
			return e
		}
		if wait := r.frags.List(r.cache.DirOf(up), &q.list, q.Cookie+1, r.listMax(q.Max)); wait != nil {
			return r.parkFor(q, wait)
		}
		if q.list.Foreign() && q.list.End() == q.Cookie+1 {
			return r.sendToPart(q, up.Dir(), q.list.End())
		}
		for _, d := range q.list.Dirs() {
			if x := r.subtrees.FrozenFrag(d); x != nil {
				return r.inTransit(q, x)
			}
		}
		if e := r.loadWindow(q, &q.list); e != ok {
			return e
		}
		q.in = up
		q.set.Rd(&up.Lock[cache.LockFile])
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		if q.list.Restart(q.in.Dir()) {
			// Fragments without names were left behind, and the next ones read. A name may have come there since, and
			// who gets Fs with the listing takes it for all there is.
			r.ready = append(r.ready, q)
			return r.parkFree(q, "directory is being read")
		}
		if q.list.Foreign() { // fragments here that come before it have no names
			return r.sendToPart(q, q.in.Dir(), q.list.End())
		}
		n := r.listMax(q.Max)
		list := r.frags.Entries(&q.list, n+1)
		rep := &wire.Reply{Tid: q.Tid, End: q.list.Last(), Entries: make([]wire.DirEntry, 0, min(n, len(list)))}
		q.restOn(&q.in.ContentsStamp) // the set: names that are not there any more included
		q.restOn(&q.in.Stamp)
		size := 0
		for _, dn := range list {
			if len(rep.Entries) == n || size > readdirBytes {
				rep.End = false
				break
			}
			q.restOn(&dn.Stamp)
			e := wire.DirEntry{Name: dn.Name(), Ino: dn.Ino(), Mode: dn.Type(), Cookie: dn.Cookie()}
			in := dn.Inode()
			if in == nil {
				if in = r.cache.Inode(dn.Ino()); in != nil && in.IsStub() {
					in = nil
				}
			}
			if in != nil && (!in.IsDir() || in.Dir() != nil && in.Dir().HasHeader()) {
				st, stamp := r.caps.Stat(in, q.sess, wire.MaskAll, 0)
				e.Stat = st
				for i := range st.Xattrs {
					size += len(st.Xattrs[i].Key) + len(st.Xattrs[i].Val)
				}
				size += 160 + len(st.Target)
				q.rest = max(q.rest, stamp)
				e.Lease = r.leases.Grant(dn, q.sess)
			}
			rep.Entries = append(rep.Entries, e)
			size += 40 + 2*len(dn.Name())
		}
		q.listed = len(rep.Entries)
		if r.subtrees.FragRow(q.in) == nil { // users do not know a fragment, and have no caps on one
			rep.Dir = r.show(q, q.in, wire.MaskAll)
		}
		// The client knows whether it held Fs since cookie 0; the rank only says that this
		// part ends the listing and that Fs is held now.
		rep.Complete = rep.End && q.Cookie == 0
		r.reply(q, rep)
		return ok
	},
}
