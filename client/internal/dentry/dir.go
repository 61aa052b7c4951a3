// Package dentry caches the names and listings of directories. A name is covered by Fs on its
// directory or by a lease of its own. Callers say whether Fs is held, and what time it is.
package dentry

import (
	"sort"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

// PageRows is how many rows a request asks for.
const PageRows = 1024

// MaxListing is the longest listing that is cached.
const MaxListing = 200_000

// Dir is the cached names of one directory, guarded by the inode's lock.
type Dir struct {
	cache    *Cache
	lock     *lock.Inode
	gen      uint64 // rises whenever Fs comes or goes; Fs does not cover names of an older one
	changes  uint64 // counts the client's own, so that a listing in progress notices them
	names    map[string]*entry
	covered  int             // len(names) after the last DropUncovered
	complete bool            // under Fs, names has every name that exists
	listing  []wire.DirEntry // the same with cookies, in their order; nil if not known
	edits    edits           // of a listing that the client's own changes have outdated
}

// Init makes d the empty cache of a directory. It has no Age in common with an earlier one.
func (d *Dir) Init(c *Cache, l *lock.Inode) {
	*d = Dir{cache: c, lock: l, gen: c.dirs.Add(1)<<32 + 1, names: map[string]*entry{}}
}

// Gen identifies the present period with or without Fs.
func (d *Dir) Gen() uint64 { return d.gen }

// Lookup returns what a name leads to, if that is covered. Inode 0 is a known absence.
func (d *Dir) Lookup(name string, fs bool, now int64) (ino wire.Ino, known bool) {
	if e := d.names[name]; e != nil && (fs && e.gen == d.gen || e.lease > now) {
		return e.ino, true
	}
	return 0, fs && d.complete
}

// Leased reports whether a lease covers a name.
func (d *Dir) Leased(name string, now int64) bool {
	e := d.names[name]
	return e != nil && e.lease > now
}

// UnderFs reports whether Fs, if it is held, covers a name or its absence.
func (d *Dir) UnderFs(name string) bool {
	e := d.names[name]
	return e == nil && d.complete || e != nil && e.gen == d.gen
}

// Listing returns all entries, or nil. It is valid under Fs, and is never changed in place.
func (d *Dir) Listing() []wire.DirEntry { return d.listing }

// Fact is what a reply says of a name.
type Fact struct {
	Name   string
	Ino    wire.Ino
	Fs     bool // the client holds Fs
	Older  bool // the reply may be older than that Fs
	Leased bool
	Lease  int64 // its end
}

// Learn keeps a fact if something covers it.
func (d *Dir) Learn(f Fact, now int64) {
	if f.Fs && f.Older {
		if e := d.names[f.Name]; e != nil && e.gen == d.gen {
			return // learned under Fs, and so newer
		}
		f.Fs = false
	}
	if !f.Leased && (!f.Fs || f.Ino == 0 && d.complete) { // a complete directory needs no negative entries
		d.forget(f.Name)
		return
	}
	if len(d.names) > 2*d.covered+64 {
		d.DropUncovered(now)
	}
	var gen uint64
	if f.Fs {
		gen = d.gen
	}
	d.put(f.Name, f.Ino, gen, f.Lease)
}

// LearnAll keeps a listing that was read under Fs from its start to its end.
func (d *Dir) LearnAll(all []wire.DirEntry) {
	if len(all) > MaxListing {
		return
	}
	listing := make([]wire.DirEntry, len(all))
	d.complete, d.listing, d.edits = true, listing, edits{}
	for i := range all {
		r := &all[i]
		listing[i] = wire.DirEntry{Name: r.Name, Ino: r.Ino, Mode: r.Mode, Cookie: r.Cookie}
		d.put(r.Name, r.Ino, d.gen, 0)
	}
}

// Doubt forgets a name that may exist.
func (d *Dir) Doubt(name string) {
	d.forget(name)
	d.complete, d.edits = false, edits{}
}

// GainFs begins a period with Fs.
func (d *Dir) GainFs() { d.gen++ }

// LoseFs ends one.
func (d *Dir) LoseFs() {
	d.gen++
	d.endComplete()
}

func (d *Dir) endComplete() { d.complete, d.listing, d.edits = false, nil, edits{} }

// LeaseFromFs turns the cover of Fs for a name into a lease. It reports false if there is no such cover.
func (d *Dir) LeaseFromFs(name string, until int64) bool {
	if !d.UnderFs(name) {
		return false
	}
	if e := d.names[name]; e != nil {
		e.lease = until
	} else {
		d.put(name, 0, 0, until)
	}
	return true
}

// Unlease ends the lease of a name.
func (d *Dir) Unlease(name string) {
	if e := d.names[name]; e != nil {
		e.lease = 0
		if e.gen != d.gen {
			d.forget(name)
		}
	}
}

// UnleaseAll ends all leases.
func (d *Dir) UnleaseAll() {
	for name := range d.names {
		d.Unlease(name)
	}
}

// Age identifies a state of the names. A listing that is read under one Age with Fs is complete.
type Age struct {
	fs           bool
	gen, changes uint64
}

// Age returns the present one.
func (d *Dir) Age(fs bool) Age { return Age{fs, d.gen, d.changes} }

// Cursor is where an open directory stands: the rows fetched last, and all rows since cookie 0 for
// as long as they may become the cached listing.
type Cursor struct {
	rows []wire.DirEntry
	from uint64 // the rows come after this cookie
	end  bool   // nothing follows them
	on   uint64 // the next rows come after this cookie, if that is known to be a later one

	all  []wire.DirEntry
	next uint64 // the cookie after the last of all
	age  Age
	good bool
}

// After returns the rows that follow a cookie.
func After(rows []wire.DirEntry, cookie uint64) []wire.DirEntry {
	return rows[sort.Search(len(rows), func(i int) bool { return rows[i].Cookie > cookie }):]
}

// Seek returns the fetched rows after a cookie, which the kernel's last buffer had no room for. They
// may be gone by now, but a listing in progress may show them (T7). If there are none and the
// directory does not end, the rank must be asked for the rows after ask.
func (c *Cursor) Seek(cookie uint64) (rows []wire.DirEntry, end bool, ask uint64) {
	if cookie == 0 || cookie < c.from {
		return nil, false, cookie
	}
	return After(c.rows, cookie), c.end && len(c.rows) > 0, max(cookie, c.on)
}

// Page is a rank's reply for the rows after a cookie.
type Page struct {
	Rows     []wire.DirEntry
	From, On uint64 // see Cursor
	End      bool
	Age      Age // of the reply
}

// Add takes a page. It returns the whole listing if that is now complete and of the Age current.
func (c *Cursor) Add(p Page, current Age) (all []wire.DirEntry, complete bool) {
	c.rows, c.from, c.end, c.on = p.Rows, p.From, p.End, p.On
	if p.From == 0 {
		c.good, c.age, c.all, c.next = p.Age.fs, p.Age, nil, 0
	}
	if c.good = c.good && p.Age == c.age && p.From == c.next && len(c.all) <= MaxListing; !c.good {
		c.all = nil
		return nil, false
	}
	c.all = append(c.all, p.Rows...)
	if n := len(p.Rows); p.On != 0 {
		c.next = p.On
	} else if n > 0 {
		c.next = p.Rows[n-1].Cookie
	}
	if p.End {
		all, c.all, c.good = c.all, nil, false
	}
	return all, p.End && current == c.age
}
