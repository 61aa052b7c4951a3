package cache

import (
	"maps"
	"strconv"

	"github.com/google/btree"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Config is fixed for the life of a Cache.
type Config struct {
	Rank   wire.Rank
	Pool   uint32
	Repair bool // replay continues past a damaged base record
}

// Journal is what a Cache needs of mdlog.Log.
type Journal interface {
	Writable() bool
	End() journal.Pos
	Durable() journal.Pos
	Expire()
}

// Host is the rest of the rank.
type Host interface {
	// Added, Loaded and Dropped report a new record in the cache, an inode that was read from its
	// dirfrag, and an inode that has left.
	Added(in *Inode)
	Loaded(in *Inode)
	Dropped(ino wire.Ino)
	// HeaderLoaded and Fetched report that a dirfrag's header, or all of it, was read.
	HeaderLoaded(d *Dir)
	Fetched(d *Dir)
	// Released reports that in may have lost its last pin.
	Released(in *Inode)
	// Retains reports whether an unused inode must stay cached.
	Retains(in *Inode) bool
	// EndLease must call Cache.RemoveLease, without asking the client.
	EndLease(l *Lease)
	// WatchLoner asks for a new choice of the inode's loner at the given time.
	WatchLoner(in *Inode, at int64)
}

// Cache is the metadata that one rank has in memory.
type Cache struct {
	// RecallDormant is told of a file whose lock waits for dormant caps. It is nil while none can exist.
	RecallDormant func(file *Inode)
	// WithdrawSoon is told when a lock of a published inode waits for its borrowers.
	WithdrawSoon func(*Inode)
	Snapshots    SnapshotHooks
	// Rejournal submits an entry with the header of d and these dentries, which have not changed.
	Rejournal func(d *Dir, dentries []*Dentry)

	cfg   Config
	env   *env.Env
	host  Host
	log   Journal
	store objio.Store
	index *inonum.Index

	inodes     map[wire.Ino]*Inode
	dirs       map[wire.Ino]*Inode // those that are directories
	writable   map[wire.Ino]*Inode // see Writable
	base       *Inode
	dentries   int
	idle       []*Dentry                 // loose names that DropIdle must look at
	dirty      []*Dir                    // by since
	oversized  []*Dir                    // see shrinkDirs
	freeNodes  *btree.FreeListG[*Dentry] // of all dirfrags' trees; each would otherwise keep its own
	pieceLen   int                       // see SetFlushPiece
	indexWaits waits.List
	partial    map[*Dentry]*record.History // replayed records that lack a large list
	seek       *Dentry                     // the key of searches by cookie, which would otherwise be allocated

	budget
	recovering

	sample []locker.ClientCaps // see Inode.SampleClients
}

// New returns a cache with only the base directory's inode, which is not stored.
func New(cfg Config, e *env.Env, host Host, log Journal, store objio.Store, index *inonum.Index) *Cache {
	c := &Cache{cfg: cfg, env: e, host: host, log: log, store: store, index: index, seek: &Dentry{},
		freeNodes: btree.NewFreeListG[*Dentry](btree.DefaultFreeListSize),
		inodes:    map[wire.Ino]*Inode{}, dirs: map[wire.Ino]*Inode{}, writable: map[wire.Ino]*Inode{},
		partial: map[*Dentry]*record.History{}}
	c.base = c.Add(record.Inode{Ino: wire.BaseDir(cfg.Rank), Mode: record.ModeDir | 0o700, Nlink: 1})
	return c
}

// Base returns the directory that holds the root and the stray and links directories.
func (c *Cache) Base() *Inode { return c.base }

// NumDentries counts the cached dentries.
func (c *Cache) NumDentries() int { return c.dentries }

// Len counts the cached inodes.
func (c *Cache) Len() int { return len(c.inodes) }

// Inode returns a cached inode, or nil.
func (c *Cache) Inode(ino wire.Ino) *Inode { return c.inodes[ino] }

// All yields the cached inodes in no fixed order.
func (c *Cache) All(yield func(wire.Ino, *Inode) bool) { maps.All(c.inodes)(yield) }

// Add caches an inode, which the caller then binds.
func (c *Cache) Add(rec record.Inode) *Inode {
	in := &Inode{Rec: rec, cache: c}
	for i := range in.Lock {
		in.Lock[i].Init(inodeLockTypes[i], in)
	}
	must.Holdf(c.inodes[rec.Ino] == nil, "%v is in the cache twice", in)
	c.inodes[rec.Ino] = in
	if in.IsDir() {
		c.dirs[rec.Ino] = in
	}
	if c.tracking {
		c.recovery = append(c.recovery, in)
	}
	c.used += inodeCost
	c.grown++
	c.account(in)
	c.host.Added(in)
	return in
}

// install gives a stub its record, or adds the inode.
func (c *Cache) install(rec *record.Dentry) *Inode {
	in := c.inodes[rec.Ino]
	if in == nil {
		return c.Add(rec.Inode.Cached())
	}
	in.Rec, in.stub = rec.Inode.Cached(), false
	c.account(in)
	c.host.Added(in)
	return in
}

// Hide makes an inode unreachable by number and by remote dentries. Forget must follow.
func (c *Cache) Hide(in *Inode) {
	for _, dn := range in.remotes() {
		dn.in = nil
	}
	if in.file != nil {
		in.file.remotes = nil
	}
	delete(c.inodes, in.Ino())
	delete(c.dirs, in.Ino())
	delete(c.writers, in.Ino())
	c.dropWritable(in)
	c.host.Dropped(in.Ino())
}

// Forget drops an inode and its contents. Its primary dentry is the caller's concern.
func (c *Cache) Forget(in *Inode) {
	c.ForgetDir(in)
	c.Hide(in)
	if in.dir != nil {
		in.dir.partOf(nil)
	}
	c.unlist(in)
	c.used -= inodeCost + int64(in.extra)
	in.dropped, in.extra = true, 0
}

// ForgetDir drops a directory's contents without writing them. Nobody has a cap on it, so
// its leases just end. A request that still has one of its dentries restarts and does not find it.
func (c *Cache) ForgetDir(in *Inode) {
	d := in.dir
	if d == nil {
		return
	}
	c.env.Work(len(d.names))
	for _, dn := range d.Sorted() {
		if dn.kind != record.Null {
			c.detach(dn)
		}
		dn.dirty = false
		for len(dn.leases) > 0 {
			c.host.EndLease(dn.leases[0])
		}
		c.dropDentry(dn)
	}
	d.changed = nil
	c.markClean(d)
}

// BeginPurge takes a stray out of use.
func (c *Cache) BeginPurge(in *Inode) {
	in.Purging = true
	c.unlist(in)
}

// DropContents is ForgetDir for a stray. It returns the directory's object, if it has one, or false
// while I/O on that object is in flight.
func (c *Cache) DropContents(in *Inode) (obj wire.ObjectID, ready bool) {
	d := in.dir
	if d != nil && (d.flushing || d.fetching || len(d.kept) > 0) {
		return obj, false
	}
	if in.IsDir() && (d == nil || !d.unborn) {
		obj = c.dirObject(in.Ino())
	}
	c.ForgetDir(in)
	return obj, true
}

// StrayName names an inode in its stray or links directory.
func StrayName(ino wire.Ino) string { return strconv.FormatUint(uint64(ino), 16) }

// SystemDir returns the contents of a stray or links directory.
func (c *Cache) SystemDir(ino wire.Ino) *Dir {
	in := c.inodes[ino]
	if in == nil || !in.IsDir() {
		must.Holdf(false, "system directory %v is missing", ino)
	}
	return c.DirOf(in)
}

// StrayDir returns the directory that keeps ino once it has no link.
func (c *Cache) StrayDir(ino wire.Ino) *Dir {
	return c.SystemDir(wire.StrayDir(c.cfg.Rank, int(ino%wire.SystemShards)))
}

// LinksDir returns the directory that keeps ino if its links are remote.
func (c *Cache) LinksDir(ino wire.Ino) *Dir {
	return c.SystemDir(wire.LinksDir(c.cfg.Rank, int(ino%wire.SystemShards)))
}
