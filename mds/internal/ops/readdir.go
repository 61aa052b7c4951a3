package ops

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxReaddirEntries = 1024
	maxReaddirBytes   = 1 << 20 // approximately; xattrs come with Xs
)

// readdir lists entries in cookie order, with what is known of each inode without a revoke.
type readdir struct{ *Server }

type listing struct {
	dirfrag.Listing
	prefetched bool
}

// limit keeps the inodes of one reply to a small part of the cache.
func (s readdir) limit(q *request.Request) int {
	asked := int64(cmp.Or(q.Max, maxReaddirEntries))
	return int(min(max(s.Cache.Limit()/32/cache.CapBytes(), 16), maxReaddirEntries, asked))
}

func (s readdir) Plan(q *request.Request) (e errno.Code) {
	if q.In, e = q.Dir(q.Ino); e == errno.OK {
		e = q.Admit()
	}
	if e != errno.OK {
		return e
	}
	list := request.State[listing](q)
	q.Want = 0 // it would apply to every entry
	if wait := s.Frags.List(s.Cache.DirOf(q.In), &list.Listing, q.Cookie+1, s.limit(q)); wait != nil {
		if q.Refuses(s.Frags.FailsToList(q.In.Dir())) {
			return errno.EIO
		}
		return q.AwaitRead(wait)
	}
	if list.Foreign() && list.End == q.Cookie+1 {
		return q.RedirectToFrag(q.In.Dir(), list.End)
	}
	for _, d := range list.Dirs {
		if e := q.AwaitExport(s.Subtrees.FrozenFrag(d)); e != errno.OK {
			return e
		}
	}
	q.Locks.Rd(&q.In.Lock[cache.LockFile])
	if list.prefetched {
		return errno.OK
	}
	// A walk of a directory that is larger than the cache must not read its inodes one by one.
	list.prefetched = true
	var bare []*cache.Dentry
	for _, dn := range s.Frags.Entries(&list.Listing, s.limit(q)) {
		if dn.Kind() == record.Primary && dn.Inode() == nil && !dn.Loading() {
			bare = append(bare, dn)
		}
	}
	return q.LoadInodes(bare)
}

func (s readdir) Apply(q *request.Request) errno.Code {
	list := &request.State[listing](q).Listing
	if list.Restart(q.In.Dir()) {
		// It has skipped empty fragments, which may have got entries while later ones were read.
		// A client that gets Fs takes the listing to be complete.
		q.Requeue()
		return q.Park(request.WaitDir)
	}
	if list.Foreign() { // the local fragments before it are empty
		return q.RedirectToFrag(q.In.Dir(), list.End)
	}
	s.Requests.ReadReplicas.Reading(q.Session, q.In, nil)
	limit, size := s.limit(q), 0
	dentries := s.Frags.Entries(list, limit+1)
	rep := &wire.Reply{Entries: make([]wire.DirEntry, 0, min(limit, len(dentries)))}
	q.DependOn(&q.In.Stamp, &q.In.ContentsStamp) // which covers the removed entries
	for q.Listed = 0; q.Listed < cap(rep.Entries) && size <= maxReaddirBytes; q.Listed++ {
		entry, n := s.entry(q, dentries[q.Listed])
		rep.Entries, size = append(rep.Entries, entry), size+n
	}
	if s.Subtrees.FragRow(q.In) == nil { // clients have no caps on a fragment
		rep.Dir = q.Stat(q.In)
	}
	rep.End = list.Last && q.Listed == len(dentries)
	rep.Complete = rep.End && q.Cookie == 0 // otherwise only the client knows if it held Fs throughout
	return q.Reply(rep)
}

// entry describes a dentry, and estimates its encoded size.
func (s readdir) entry(q *request.Request, dn *cache.Dentry) (e wire.DirEntry, size int) {
	q.DependOn(&dn.Stamp)
	e, size = wire.DirEntry{Name: dn.Name(), Ino: dn.Ino(), Mode: dn.Type(), Cookie: dn.Cookie()}, 40+2*len(dn.Name())
	in := dn.Inode()
	if in == nil {
		in = s.Cache.Inode(dn.Ino())
	}
	if !hasAttrs(in) {
		return e, size
	}
	st, after := s.Caps.StatFor(q.Request, in, q.Session)
	e.Stat, q.Stamp = st, max(q.Stamp, after)
	if q.Session.Leases.Len() < issuer.MaxLeases || dn.LeaseOf(q.Session) != nil { // else each would revoke another
		e.Lease = s.Caps.Leases.Grant(dn, q.Session)
	}
	return e, size + 160 + len(st.Target) + len(st.InlineData) + xattr.Bytes(st.Xattrs)
}

// hasAttrs reports whether all attributes of in, which may be nil, are cached.
func hasAttrs(in *cache.Inode) bool {
	return in != nil && !in.IsStub() && (!in.IsDir() || in.Dir() != nil && in.Dir().HasHeader())
}
