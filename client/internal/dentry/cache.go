package dentry

import (
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of the cached names of all directories together.
const (
	maxPositiveBytes = 64 << 20
	maxNegativeBytes = 2 << 20
	entryBytes       = 128 // of one, with its map slot and without its name
)

// entry is one name. The directory's lock guards what it says, and the cache's lock its place.
type entry struct {
	ino   wire.Ino // 0: the name does not exist
	gen   uint64   // Fs covers it while this is the directory's
	lease int64    // a lease covers it until then

	dir  *Dir
	name string
	list *list
	chain.Links[entry]
}

type list struct {
	chain.List[entry, *entry]
	bytes int
}

// Cache keeps the names of all directories within their limits. Those learned first go first.
// Dropping a name is always safe: what the kernel trusts is tracked separately, and the revoke of a
// lease is acknowledged regardless.
type Cache struct {
	dirs atomic.Uint64 // made so far

	mu                 lock.Leaf
	positive, negative list
}

func (d *Dir) put(name string, ino wire.Ino, gen uint64, lease int64) {
	e, c := d.names[name], d.cache
	if e == nil {
		e = &entry{dir: d, name: name}
		d.names[name] = e
	}
	e.ino, e.gen, e.lease = ino, gen, lease
	l, limit := &c.positive, maxPositiveBytes
	if ino == 0 {
		l, limit = &c.negative, maxNegativeBytes
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e.unlist()
	l.Add(e)
	e.list, l.bytes = l, l.bytes+entryBytes+len(name)
	for busy := 0; l.bytes > limit && busy < 8; { // a later put makes up for busy directories
		switch oldest := l.First(); {
		case oldest.dir == d:
			oldest.evict()
		case oldest.dir.lock.Try(oldest.evict):
		default:
			l.Remove(oldest)
			l.Add(oldest)
			busy++
		}
	}
}

func (e *entry) unlist() {
	if l := e.list; l != nil {
		l.Remove(e)
		e.list, l.bytes = nil, l.bytes-entryBytes-len(e.name)
	}
}

func (e *entry) evict() {
	d := e.dir
	e.unlist()
	if e.ino != 0 {
		d.endComplete()
	}
	delete(d.names, e.name)
	d.shrink()
}

// forget drops a name. If it exists, the caller clears d.complete.
func (d *Dir) forget(name string) {
	if e := d.names[name]; e != nil {
		delete(d.names, name)
		d.cache.mu.Lock()
		defer d.cache.mu.Unlock()
		e.unlist()
	}
}

// shrink frees the table of an empty map, which Go would keep.
func (d *Dir) shrink() {
	if len(d.names) == 0 {
		d.names = map[string]*entry{}
	}
}

// DropUncovered drops the names that neither Fs nor a lease covers. Learn calls it whenever their
// number has doubled, so its cost per name is constant.
func (d *Dir) DropUncovered(now int64) {
	for name, e := range d.names {
		if e.gen != d.gen && e.lease <= now {
			d.forget(name)
		}
	}
	d.shrink()
	d.covered = len(d.names)
}

// Clear drops all names of a directory that leaves the cache.
func (d *Dir) Clear() {
	for name := range d.names {
		d.forget(name)
	}
	d.endComplete()
}
