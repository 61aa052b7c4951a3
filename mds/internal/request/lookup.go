package request

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// The lookups pin what they return. They park the request for what is frozen or must be read.

// Inode looks an inode up by number. If another rank has it, the result is Redirected for the inode
// that the request addresses, and EXDEV for any other.
func (q *Request) Inode(ino wire.Ino) (*cache.Inode, errno.Code) {
	in := q.p.Cache.Inode(ino)
	if in == nil || in.IsStub() {
		return nil, q.uncached(ino)
	}
	if q.Replayed { // it may address a fragment that has since returned to its directory
		in = cmp.Or(subtree.RejoinedDir(q.p.Cache, in), in)
	}
	if in.IsSystem() || in.Purging || in.IsFrag() && !q.AllowFrag {
		return nil, errno.ESTALE
	}
	if e := q.AwaitExport(q.p.Subtrees.FrozenBy(in)); e != errno.OK {
		return nil, e
	}
	if e := q.awaitDelegates(in); e != errno.OK {
		return nil, e
	}
	return q.pinSound(in)
}

// search is a request's progress in finding an inode by number.
type search struct {
	ino      wire.Ino
	misses   int
	at       wire.Rank // its authority, or NoRank
	mapUntil int64
}

func (q *Request) uncached(ino wire.Ino) errno.Code {
	p := q.p
	row, at := p.Subtrees.Get(ino), p.Env.Allocator(ino)
	switch {
	case row.Is(record.Importing):
		return q.AwaitImport(row)
	case row.Is(record.Exported):
		at = row.Rank
	case row != nil:
		return q.Find(ino)
	case at == wire.NoRank:
		s := State[search](q)
		if s.mapUntil = cmp.Or(s.mapUntil, p.Env.Now+env.MapTimeoutNs); p.Env.Now >= s.mapUntil {
			return errno.ESTALE
		}
		p.Env.OnNextMap(s.mapUntil, q.Waker())
		return q.Park(WaitMap)
	case at == p.Env.Rank || ino >= wire.FirstFreeIno:
		if at = q.FoundAt(ino); at == wire.NoRank {
			return q.Find(ino)
		}
	}
	q.Remote = (Remote{Rank: at, Ino: ino})
	if ino != q.Ino {
		return errno.EXDEV
	}
	return errno.Redirected
}

// Find parks the request while ino is looked up in the index. The index may lag behind an inode
// that moves, so only the second miss gives ESTALE.
func (q *Request) Find(ino wire.Ino) errno.Code {
	s, ref, wake := State[search](q), q.Ref(), q.Waker()
	if s.ino != ino {
		s.ino, s.misses, s.at = ino, 0, wire.NoRank
	}
	if s.misses == 2 || ino < wire.FirstFreeIno {
		return errno.ESTALE
	}
	if q.Refuses(q.p.FailsToLocate(ino)) {
		return errno.EIO
	}
	q.p.Locate(ino, func(at subtree.Place) {
		if at.Inode == nil && ref.Alive() && s.ino == ino {
			if at.Undecided != nil {
				at.Undecided.Wait(wake)
				q.Reason = WaitImport
				return
			}
			s.misses, s.at = s.misses+1, at.Rank
		}
		wake()
	})
	return q.Park(WaitIndex)
}

// FoundAt returns, once, the other rank to which Find has traced ino; otherwise NoRank.
func (q *Request) FoundAt(ino wire.Ino) wire.Rank {
	s := State[search](q)
	if s.ino != ino || s.at == wire.NoRank || ino == 0 {
		return wire.NoRank
	}
	s.ino = 0
	return s.at
}

// Dir is Inode for a directory. For a fragment that was merged or split since the client learned of
// it, the result is ESTALE, and the client asks the directory's rank.
func (q *Request) Dir(ino wire.Ino) (*cache.Inode, errno.Code) {
	in, e := q.Inode(ino)
	if e != errno.OK {
		return nil, e
	}
	if !in.IsDir() {
		return nil, errno.ENOTDIR
	}
	resized := q.PartEnd != 0 && in.Ino() == q.Ino && subtree.FragEnd(in) != q.PartEnd
	if (in.IsStray() || resized) && subtree.WasFrag(in) {
		return nil, errno.ESTALE
	}
	return in, errno.OK
}

// CheckName validates the name of a directory entry.
func CheckName(name string) errno.Code {
	switch {
	case len(name) > wire.MaxName:
		return errno.ENAMETOOLONG
	case !wire.ValidName(name):
		return errno.EINVAL
	}
	return errno.OK
}

// Lookup returns the dentry of a name, which is null if the name is absent. The result is Redirected
// if another rank has its fragment.
func (q *Request) Lookup(dir *cache.Inode, name string) (*cache.Dentry, errno.Code) {
	p := q.p
	if e := CheckName(name); e != errno.OK {
		return nil, e
	}
	if p.Subtrees.FragRow(dir) != nil && cache.Cookie(name) >= subtree.FragEnd(dir) {
		return nil, errno.ESTALE // the sender knew the fragment before it was split
	}
	d, wait := p.Frags.DirFor(p.Cache.DirOf(dir), name)
	switch {
	case wait != nil && q.Refuses(p.Frags.FailsOn(dir.Dir(), name)):
		return nil, errno.EIO
	case wait != nil:
		return nil, q.AwaitRead(wait)
	case d == nil:
		return nil, q.RedirectToFrag(dir.Dir(), cache.Cookie(name))
	case q.Op.Mutates() && !q.Replayed && !q.Async() && d.Fails(damage.Flush): // its changes would pile up
		return nil, errno.EIO
	}
	if e := q.AwaitExport(p.Subtrees.FrozenFrag(d)); e != errno.OK {
		return nil, e
	}
	return q.PinDentry(p.Cache.Dentry(d, name)), errno.OK
}

// Dentry is Dir followed by Lookup.
func (q *Request) Dentry(dir wire.Ino, name string) (*cache.Dentry, errno.Code) {
	in, e := q.Dir(dir)
	if e != errno.OK {
		return nil, e
	}
	return q.Lookup(in, name)
}

// RedirectToFrag sends the request to the rank whose fragment of d has the cookie.
func (q *Request) RedirectToFrag(d *cache.Dir, cookie uint64) errno.Code {
	frag := d.FragFor(cookie)
	row, e := q.SubtreeOf(frag)
	if e != errno.OK {
		return e
	}
	q.Remote = Remote{row.Rank, frag.Ino(), d.FragRange(d.FragAfter(frag.Cookie()) - 1)}
	return errno.Redirected
}

// SubtreeOf returns the row of the foreign directory that dn links to, once its rank is decided.
func (q *Request) SubtreeOf(dn *cache.Dentry) (*subtree.Row, errno.Code) {
	row := q.p.Subtrees.Get(dn.Ino())
	switch {
	case row == nil:
		q.p.Env.Errorf("%v links to a directory of an unknown rank", dn)
		return nil, errno.EIO
	case row.State == record.Importing || q.p.Subtrees.Apart(row):
		return nil, q.AwaitImport(row)
	}
	return row, errno.OK
}

// Follow returns the inode that dn links to.
func (q *Request) Follow(dn *cache.Dentry) (*cache.Inode, errno.Code) {
	switch {
	case dn.IsNull():
		return nil, errno.ENOENT
	case dn.Inode() != nil:
	case dn.Kind() == record.Primary:
		if q.Refuses(failsToLoad(dn)) {
			return nil, errno.EIO
		}
		if e := q.Admit(); e != errno.OK {
			return nil, e
		}
		q.p.Cache.LoadInode(dn, q.Waker())
		return nil, q.Park(WaitInode)
	case dn.IsForeign():
		return nil, errno.EXDEV
	default:
		in := q.p.Cache.Inode(dn.Ino())
		if in == nil || in.IsStub() {
			return nil, q.loadRemote(dn)
		}
		dn.Resolve(in)
	}
	return q.pinSound(dn.Inode())
}

// loadRemote reads the inode of a remote dentry from its links directory. If the inode has moved to
// another rank, it corrects the dentry.
func (q *Request) loadRemote(dn *cache.Dentry) errno.Code {
	p, ino := q.p, dn.Ino()
	links, name := p.Cache.LinksDir(ino), cache.StrayName(ino)
	if q.Refuses(links.FailsOn(name)) {
		return errno.EIO
	}
	if !links.Knows(name) {
		return q.AwaitRead(func(then func()) { p.Cache.WhenKnown(links, name, then) })
	}
	home := q.PinDentry(p.Cache.Dentry(links, name)) // or a full cache would read it again after each wait
	if home.Kind() == record.Primary && home.Inode() == nil {
		p.Cache.LoadInode(home, q.Waker())
		return q.Park(WaitInode)
	}
	if State[search](q).at != p.Env.Rank {
		if at := q.FoundAt(ino); at != wire.NoRank {
			dn.SetFileRank(at)
			q.Requeue()
			return q.Park(WaitIndex)
		}
	}
	if e := q.Find(ino); e != errno.ESTALE {
		return e
	}
	p.Env.Errorf("%v links to ino %v, which does not exist", dn, ino)
	return errno.EIO
}

// LoadInodes reads the inodes of bare dentries at once. One by one, each could evict another.
func (q *Request) LoadInodes(bare []*cache.Dentry) errno.Code {
	if len(bare) == 0 {
		return errno.OK
	}
	if q.Refuses(slices.ContainsFunc(bare, failsToLoad)) {
		return errno.EIO
	}
	q.p.Cache.LoadInodes(bare, q.Waker())
	return q.Park(WaitInode)
}

// LoadFrags does so for the bare fragments of d. The others stay cached meanwhile, or a full cache
// would trade the two groups for each other without end.
func (q *Request) LoadFrags(d *cache.Dir) errno.Code {
	var bare []*cache.Dentry
	var cached []*cache.Inode
	for _, f := range d.Frags() {
		if in := f.Inode(); in != nil {
			cached = append(cached, in)
		} else {
			bare = append(bare, f)
		}
	}
	if len(bare) == 0 {
		return errno.OK
	}
	if q.Refuses(slices.ContainsFunc(bare, failsToLoad)) {
		return errno.EIO
	}
	for _, in := range cached {
		in.Pin()
	}
	c, wake := q.p.Cache, q.Waker()
	c.LoadInodes(bare, func() {
		for _, in := range cached {
			c.Unpin(in)
		}
		wake()
	})
	return q.Park(WaitInode)
}

// Fetch returns the contents of a directory with all its entries.
func (q *Request) Fetch(dir *cache.Inode) (*cache.Dir, errno.Code) {
	d := q.p.Cache.DirOf(dir)
	if d.Complete() {
		return d, errno.OK
	}
	if q.Refuses(d.FailsToList()) {
		return nil, errno.EIO
	}
	return nil, q.AwaitRead(q.p.Frags.Fetch(d))
}

// FetchHeader reads the counts and times of in, if it is a directory.
func (q *Request) FetchHeader(in *cache.Inode) errno.Code {
	if !in.IsDir() || q.p.Cache.DirOf(in).HasHeader() {
		return errno.OK
	}
	if q.Refuses(in.Dir().Fails(damage.Header)) {
		return errno.EIO
	}
	q.p.Cache.FetchHeader(in.Dir())
	in.Dir().OnRead(q.Waker())
	return q.Park(WaitHeader)
}

// StrayDentry returns the dentry that ino gets with its last unlink. It needs no lock: nobody looks
// it up, and the requests that change it hold the inode's ilink.
func (q *Request) StrayDentry(ino wire.Ino) (*cache.Dentry, errno.Code) {
	d := q.p.Cache.StrayDir(ino)
	if !d.HasHeader() || !d.FailsToList() { // the name is new, so an unreadable entry does not concern it
		if _, e := q.Fetch(d.Inode()); e != errno.OK {
			return nil, e
		}
	}
	return q.PinDentry(q.p.Cache.Dentry(d, cache.StrayName(ino))), errno.OK
}
