package readreplica

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxPageEntries = 512     // a page with more is refused
	maxPageBytes   = 2 << 20 // further inodes are not published
	maxFetches     = 1024    // that wait at the authority
	maxWaits       = 8       // of one fetch, for reads
)

// A fetch is the request that publishes one page. It waits for reads, but revokes nothing.
type fetch struct {
	s        *Service
	replica  wire.Rank
	id       wire.PageID
	listing  dirfrag.Listing
	dentries []*cache.Dentry
	attempts int
	answered bool
}

func (s *Service) onFetch(from wire.Rank, id wire.PageID) {
	f := &fetch{s: s, replica: from, id: id}
	if !s.Env.Active() || s.Sessions.Quiet() || s.publisher.fetches >= maxFetches {
		f.refuse()
		return
	}
	s.publisher.fetches++
	q := s.Internal("publish", id.Dir, f)
	q.OnFinish(func() {
		s.publisher.fetches--
		if !f.answered {
			f.refuse()
		}
	})
	q.Requeue()
}

func (f *fetch) refuse() {
	f.s.send(f.replica, 0, &wire.Page{ID: f.id, Seq: f.s.Caps.Publication.Seq(), Refused: true})
}

// suitable reports whether in, which may be nil, is worth publishing.
func (s *Service) suitable(in *cache.Inode) bool {
	return in != nil && s.Caps.Publication.Unused(in) && s.quiet(in) && openToAllKeys(in)
}

// openToAllKeys is false for what only root may read. A replica answers keys that squash root too.
func openToAllKeys(in *cache.Inode) bool {
	v := &in.Rec
	_, hasACL := v.Xattr(record.XattrACLAccess)
	return confine.Inode{Mode: v.Mode, UID: v.UID, GID: v.GID, HasACL: hasACL}.OpenToSquashed()
}

// hasRoomFor refuses a directory that could never be published whole. Each random lookup in it would
// load a page that nobody uses again.
func (s *Service) hasRoomFor(dir *cache.Inode) bool {
	return !s.full() && s.suitable(dir) && dir.Attr().Size <= uint64(s.Cache.Limit()/cacheShare/cache.CapBytes())
}

// Plan implements request.Op.
func (f *fetch) Plan(q *request.Request) (e errno.Code) {
	s := f.s
	f.attempts++
	if s.paused() || !s.hasRoomFor(s.Cache.Inode(q.Ino)) || f.attempts > 2*maxWaits {
		return errno.EBUSY
	}
	if q.In, e = q.Dir(q.Ino); e != errno.OK {
		return e
	}
	if e := f.list(q); e != errno.OK {
		return e
	}
	if f.attempts <= maxWaits {
		if e := f.load(q); e != errno.OK {
			return e
		}
	}
	f.bringToSync(q, q.In)
	for _, dn := range f.dentries {
		f.bringToSync(q, f.inodeOf(dn))
	}
	return errno.OK
}

// list finds all dentries of the page in one attempt.
func (f *fetch) list(q *request.Request) errno.Code {
	s, dir := f.s, q.In.Dir()
	from, to := f.id.Cookies()
	f.listing = dirfrag.Listing{}
	if wait := s.Frags.List(dir, &f.listing, from, maxPageEntries+1); wait != nil {
		if s.Frags.FailsToList(dir) {
			return errno.EIO
		}
		return q.AwaitRead(wait)
	}
	all := s.Frags.Entries(&f.listing, maxPageEntries+1)
	f.dentries = slices.DeleteFunc(slices.Clone(all), func(dn *cache.Dentry) bool { return dn.Cookie() >= to })
	if len(f.dentries) > maxPageEntries || f.listing.End < to {
		return errno.EBUSY
	}
	return errno.OK
}

// load reads the inodes of the page, and the headers of its subdirectories.
func (f *fetch) load(q *request.Request) errno.Code {
	var bare []*cache.Dentry
	var headless *cache.Inode
	for _, dn := range f.dentries {
		switch in := dn.Inode(); {
		case dn.Kind() != record.Primary:
		case in == nil:
			if !dn.Loading() {
				bare = append(bare, dn)
			}
		case in.IsDir() && !f.s.Cache.DirOf(in).HasHeader() && !in.Dir().Fails(damage.Header):
			f.s.Cache.FetchHeader(in.Dir())
			headless = in
		}
	}
	if len(bare) == 0 && headless != nil {
		return q.FetchHeader(headless)
	}
	return q.LoadInodes(bare)
}

// inodeOf returns nil if this rank does not have the inode in its cache.
func (f *fetch) inodeOf(dn *cache.Dentry) *cache.Inode {
	if dn.IsForeign() {
		return nil
	}
	return f.s.Cache.Inode(dn.Ino())
}

// bringToSync names the locks that rest in another state since their last change.
func (f *fetch) bringToSync(q *request.Request, in *cache.Inode) {
	if in == nil {
		return
	}
	for _, i := range issuer.CapLocks {
		if l := &in.Lock[i]; !in.InSync(i) && l.Idle() && f.s.suitable(in) {
			q.Locks.Rd(l)
		}
	}
}

// Apply implements request.Op.
func (f *fetch) Apply(q *request.Request) errno.Code {
	s, published := f.s, f.s.Caps.Publication
	dir, stamp := published.Publish(q.In, q.In)
	if dir == nil {
		return errno.EBUSY
	}
	page := &wire.Page{ID: f.id, Seq: published.Seq()}
	var bytes int64
	for _, dn := range f.dentries {
		entry := wire.DirEntry{Name: dn.Name(), Ino: dn.Ino(), Mode: dn.Type(), Cookie: dn.Cookie()}
		var after journal.Pos
		if in := f.inodeOf(dn); s.suitable(in) && bytes < maxPageBytes {
			entry.Stat, after = published.Publish(in, q.In)
		}
		stamp = max(stamp, after, dn.Stamp.For(0))
		bytes += statBytes(entry.Stat)
		page.Entries = append(page.Entries, entry)
	}
	q.Listed = len(page.Entries)
	f.answered = true
	s.publisher.listed(q.In, f.replica)
	s.send(f.replica, stamp, page)
	return errno.OK
}
