package mds

import (
	"github.com/google/btree"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// dir is the contents of a directory, or of one of its fragments (frag.go). names holds every
// cached dentry, null ones included; order the present ones by cookie.
//
// loaded: the header is known. complete: every present name is cached, so a name that is not
// is absent. Both are true from birth for a directory made in this life; after a replay a
// dir may hold journaled dentries and a header without being complete.
type dir struct {
	in    *inode
	hdr   record.Header
	names map[string]*dentry
	order *btree.BTreeG[*dentry]

	unborn   bool // made in this life and never flushed: there is no object
	loaded   bool
	complete bool
	fetching bool
	waiters  []func() // for loaded or complete
	owing    map[*session]*owing
	fetchHdr record.Header

	fetchingHeader bool
	purged         []wire.Ino // of a stray directory: their index lines go with the next flush
	buried         []wire.Ino // … and these lead to it for a while (graves.go)
	wantFetch      bool       // a flush is under way: fetch when it ends

	resident int // home dentries whose inode is cached
	heat     load.Counter

	of    *dir      // of a fragment: the directory that it is a part of
	held  int       // of a divided directory: fragments with contents in the cache
	away  int       // … fragments that are another rank's, or on their way
	frags []*dentry // … the names of its fragments, in the order of what they begin at
	move  *fragMove // names are being moved between them

	dirty    []*dentry
	isDirty  bool
	since    journal.Pos // start of the oldest entry whose records its object may lack
	last     journal.Pos // end of the newest entry that touched it: what a flush rests on
	flushing bool
	again    journal.Pos // since of what was dirtied while a flush was under way; 0: nothing
}

const btreeDegree = 16

func byHash(a, b *dentry) bool { return a.hash < b.hash }

func (r *Rank) newDir(in *inode) *dir {
	must.Holdf(in.dir == nil, "%v has a dir already", in)
	d := &dir{in: in, names: map[string]*dentry{}, order: btree.NewG(btreeDegree, byHash)}
	in.dir = d
	if in.home != nil && in.home.isFrag() {
		d.partOf(in.home.dir)
	}
	r.account(in)
	return d
}

// dirOf is the dir of a directory inode, made when it is asked for the first time.
func (r *Rank) dirOf(in *inode) *dir {
	if in.dir == nil {
		r.newDir(in)
	}
	return in.dir
}

// hashName is the wish of a name for a cookie. The record stores what the name really got.
func hashName(name string) uint64 {
	if n, ok := fragNumber(name); ok {
		return fragCookie | n<<fragShift
	}
	return wire.NameCookie(name)
}

// cookieFor is a free cookie for name: collisions step on, but never out of what can be a fragment.
func (d *dir) cookieFor(name string) uint64 {
	probe := d.in.rank.seek // a local one would go to the heap
	probe.hash = hashName(name)
	for d.hasCookie(probe) {
		probe.hash = max(probe.hash&^(1<<fragShift-1)|(probe.hash+1)&(1<<fragShift-1), 3)
	}
	return probe.hash
}

// hasCookie reports whether a name has dn's cookie, here or where names still are that belong here.
func (d *dir) hasCookie(dn *dentry) bool {
	m := d.whole().move
	return d.order.Has(dn) || m != nil && m.ready && m.src.order.Has(dn)
}

// dentry is the cached dentry of name; a null one is made when there is none. Only for a
// complete dir, or when a record is about to fill it.
func (r *Rank) dentry(d *dir, name string) *dentry {
	if dn := d.names[name]; dn != nil {
		return dn
	}
	dn := &dentry{dir: d, name: name}
	dn.locks[0].Init(locker.Dn, dn)
	d.names[name] = dn
	r.numDentries++
	r.mem.used += dentryBytes(name)
	r.noteIdle(dn)
	return dn
}

// bind makes a null dentry lead to in. Counts of the header are the caller's.
func (r *Rank) bind(dn *dentry, kind record.Kind, in *inode) {
	must.Holdf(dn.kind == record.Null && kind != record.Null, "bind %v: kind %d to %d", dn, dn.kind, kind)
	if dn.hash == 0 || dn.dir.hasCookie(dn) {
		dn.hash = dn.dir.cookieFor(dn.name)
	}
	r.attach(dn, kind, in)
}

// attach is bind for a dentry whose cookie is decided.
func (r *Rank) attach(dn *dentry, kind record.Kind, in *inode) {
	dn.kind, dn.in, dn.ino, dn.typ = kind, in, in.rec.Ino, in.rec.Mode&record.ModeType
	dn.dir.insert(dn)
	if kind == record.Primary {
		in.home = dn
		dn.dir.resident++
		if in.dir != nil && (in.dir.of != nil || dn.isFrag()) {
			in.dir.partOf(nil)
			if dn.isFrag() {
				in.dir.partOf(dn.dir)
			}
		}
	} else {
		in.addRemote(dn)
	}
}

// unbind makes dn null. The inode keeps existing; a home dentry's must find another one.
func (r *Rank) unbind(dn *dentry) {
	must.Holdf(dn.kind != record.Null, "unbind %v: null", dn)
	dn.dir.remove(dn)
	if dn.in != nil {
		if dn.kind == record.Primary {
			if dn.dir.resident--; dn.dir.resident == 0 {
				r.used(dn.dir.in)
			}
			if dn.in.home == dn {
				dn.in.home = nil
			}
		} else {
			dn.in.dropRemote(dn)
		}
	}
	if dn.kind == record.Remote {
		dn.more = nil
	}
	dn.kind, dn.in, dn.ino, dn.typ, dn.indexed = record.Null, nil, 0, 0, false
	r.noteIdle(dn)
}

// Key, Locks and the rest make a dentry a locker.Object; its clients are its leases (F2).

// Key implements locker.Object.
func (d *dentry) Key() locker.Key {
	return locker.Key{Dentry: true, Ino: d.up().rec.Ino, Hash: hashName(d.name), Name: d.name}
}

// Locks implements locker.Object.
func (d *dentry) Locks() []locker.Lock { return d.locks[:] }

// Key implements locker.Object.
func (in *inode) Key() locker.Key { return locker.Key{Ino: in.rec.Ino} }

// Locks implements locker.Object.
func (in *inode) Locks() []locker.Lock { return in.locks[:] }

// newInode makes a cached inode of a record.
func (r *Rank) newInode(rec record.Inode) *inode {
	in := &inode{rec: rec, rank: r}
	for i := range in.locks {
		in.locks[i].Init(inodeLockTypes[i], in)
	}
	if r.inodes[rec.Ino] != nil {
		must.Holdf(false, "%v is in the cache twice", in)
	}
	r.inodes[rec.Ino] = in
	r.mem.used += inodeCost
	r.mem.grown++
	r.account(in)
	r.noteRule(in)
	return in
}

// dropInode takes in out of the cache; its names are the caller's.
func (r *Rank) dropInode(in *inode) {
	for _, rem := range in.remotes() {
		rem.in = nil
	}
	if in.dir != nil {
		in.dir.partOf(nil)
	}
	r.unlist(in)
	delete(r.inodes, in.rec.Ino)
	r.unpublish(in.rec.Ino)
	in.dead = true
	r.mem.used -= inodeCost + int64(in.extra)
	in.extra = 0
}

// noteIdle lists a null dentry that nobody may need any more, for the end of the step.
func (r *Rank) noteIdle(dn *dentry) {
	if !dn.idle {
		dn.idle = true
		r.idle = append(r.idle, dn)
	}
}

// dropIdle forgets listed null dentries that nothing holds: not dirty (its object may still
// have the name), not durable-pending (ES2), no lease, no request, lock at rest.
func (r *Rank) dropIdle() {
	for _, dn := range r.idle {
		dn.idle = false
		if r.mayDrop(dn) {
			r.dropDentry(dn)
		}
	}
	clear(r.idle)
	r.idle = r.idle[:0]
}

func (r *Rank) mayDrop(dn *dentry) bool {
	return dn.kind == record.Null && !dn.dead && !dn.dirty && dn.pins == 0 && len(dn.leases) == 0 && !dn.dir.fetching &&
		dn.stamp.Pos() <= r.log.Durable() && dn.locks[0].Idle()
}

func (r *Rank) dropDentry(dn *dentry) {
	delete(dn.dir.names, dn.name)
	dn.dead = true
	r.numDentries--
	r.mem.used -= dentryBytes(dn.name)
}

// pinned dentries stay; the last unpin lists a null one for dropping.
func (r *Rank) unpinDentry(dn *dentry) {
	dn.pins--
	must.Holdf(dn.pins >= 0, "%v: unpinned too often", dn)
	if dn.pins == 0 && dn.kind == record.Null {
		r.noteIdle(dn)
	}
}
