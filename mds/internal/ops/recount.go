package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const recountVerb = "recount"

// Recount follows a tool's repair of a dirfrag's object. If this rank has the dirfrag, it reads it
// again and corrects its header and those above.
func (s *Server) Recount(ino wire.Ino) {
	if in := s.Cache.Inode(ino); in != nil && in.Dir() != nil {
		in.Dir().Repaired()
	}
	if !s.Requests.HasInternal(recountVerb, ino) {
		q := s.Requests.Internal(recountVerb, ino, recount{s})
		q.AllowFrag, q.MustSucceed = true, true
		q.Run()
	}
}

// Recounting counts those that have not ended.
func (s *Server) Recounting() (n int) {
	for _, q := range s.Requests.Internals() {
		if _, is := q.Handler.(recount); is {
			n++
		}
	}
	return n
}

type recount struct{ *Server }

func (s recount) Plan(q *request.Request) (e errno.Code) {
	if in := s.Cache.Inode(q.Ino); in != nil && in.IsSystem() { // it has no statistics, and the read counts its entries
		q.In = q.PinInode(in)
		_, e = q.Fetch(in)
		return e
	}
	if q.In, e = q.Dir(q.Ino); e != errno.OK {
		return e
	}
	d, e := q.Fetch(q.In)
	if e == errno.OK {
		e = loadEntries(q, d)
	}
	if e == errno.OK && d.FragOf() != nil {
		if d, e = q.Fetch(d.FragOf().Inode()); e == errno.OK {
			e = loadEntries(q, d)
		}
	}
	return e
}

// loadEntries reads the inodes of a complete dirfrag, and the headers of its fragments.
func loadEntries(q *request.Request, d *cache.Dir) errno.Code {
	var bare []*cache.Dentry
	for dn := range d.Ascend {
		if dn.Kind() == record.Primary && dn.Inode() == nil {
			bare = append(bare, dn)
		}
	}
	if e := q.LoadInodes(bare); e != errno.OK {
		return e
	}
	for _, frag := range d.Frags() {
		if frag.IsForeignFrag() {
			continue
		}
		if e := q.FetchHeader(q.PinInode(frag.Inode())); e != errno.OK {
			return e
		}
	}
	return errno.OK
}

func (s recount) Apply(q *request.Request) errno.Code {
	for d := q.In.Dir(); d != nil && !q.In.IsSystem(); d = d.FragOf() {
		s.Stats.Recount(d)
	}
	e := s.Updates.Begin()
	e.AddHeader(q.In.Dir())
	s.Updates.Submit(e)
	s.Stats.PropagateAll()
	return errno.OK
}
