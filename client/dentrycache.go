package client

import "github.com/capstan-fs/capstan/internal/base/chain"

// Limits of the cached names of all directories together.
const (
	maxPositiveBytes = 64 << 20
	maxNegativeBytes = 2 << 20
	dentryBytes      = 128 // of one, with its map slot and without its name
)

// dentryCache keeps the names within their limits. Those learned first go first. Dropping a name is
// always safe: what the kernel trusts is tracked separately, and a lease is acknowledged regardless.
type dentryCache struct {
	positive, negative dentryList
}

type dentryList struct {
	chain.List[dentry, *dentry]
	bytes int
}

// put makes e the newest entry and binds its name in d.
func (dc *dentryCache) put(d *dirState, name string, e dentry) {
	slot := d.names[name]
	if slot == nil {
		slot = &dentry{}
	}
	slot.unlist()
	e.dir, e.name, e.list = d, name, &dc.positive
	if e.ino == 0 {
		e.list = &dc.negative
	}
	*slot = e
	d.names[name] = slot
	e.list.Add(slot)
	e.list.bytes += dentryBytes + len(name)
}

func (e *dentry) unlist() {
	if l := e.list; l != nil {
		l.Remove(e)
		l.bytes -= dentryBytes + len(e.name)
		e.list = nil
	}
}

// forget drops a name. If it exists, the caller clears d.complete.
func (d *dirState) forget(name string) {
	if e := d.names[name]; e != nil {
		e.unlist()
		delete(d.names, name)
	}
}

func (dc *dentryCache) trim() {
	dc.positive.trim(maxPositiveBytes)
	dc.negative.trim(maxNegativeBytes)
}

func (l *dentryList) trim(limit int) {
	for l.bytes > limit {
		e := l.First()
		e.unlist()
		if d := e.dir; d.names[e.name] == e {
			if e.ino != 0 {
				d.complete, d.listing = false, nil
			}
			delete(d.names, e.name)
			d.shrink()
		}
	}
}

// shrink frees the table of an empty map, which Go would keep.
func (d *dirState) shrink() {
	if len(d.names) == 0 {
		d.names = map[string]*dentry{}
	}
}

// dropUncovered drops the names that neither Fs nor a lease covers. It runs whenever their number
// has doubled, so its cost per name is constant.
func (d *dirState) dropUncovered(now int64) {
	for name, e := range d.names {
		if e.gen != d.gen && e.lease <= now {
			d.forget(name)
		}
	}
	d.shrink()
	d.covered = len(d.names)
}
