package cache

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A fragment is a hidden directory whose name, such as "/20000", gives the top 20 bits of the first
// cookie that it holds (docs/internals/ranks.md).
const (
	FragCookie uint64 = 1 << 62 // set in the cookies of fragments, which so follow all names
	FragShift         = 42
	MaxFrags          = 1 << 20
)

// FragName names the fragment that begins at n.
func FragName(n uint64) string { return fmt.Sprintf("/%05x", n) }

// FragNumber parses such a name.
func FragNumber(name string) (uint64, bool) {
	if name == "" || name[0] != '/' {
		return 0, false
	}
	n, err := strconv.ParseUint(name[1:], 16, 64)
	return n, err == nil && n < MaxFrags
}

// FragNumber returns where the dentry's fragment begins.
func (dn *Dentry) FragNumber() uint64 { return (dn.cookie &^ FragCookie) >> FragShift }

// IsFrag reports whether the dentry is that of a fragment.
func (dn *Dentry) IsFrag() bool { return dn.cookie >= FragCookie }

// IsForeignFrag reports whether it is that of another rank's fragment.
func (dn *Dentry) IsForeignFrag() bool { return dn.IsFrag() && dn.IsForeignDir() }

// FragOf returns the directory of a fragment, or nil.
func (d *Dir) FragOf() *Dir { return d.of }

// Frags lists the fragments in order. The caller must not change the list.
func (d *Dir) Frags() []*Dentry { return d.frags }

// ForeignFrags counts the fragments that other ranks have or that are frozen for export.
func (d *Dir) ForeignFrags() int { return d.foreign }

// AddFrozenFrags counts a fragment that is frozen (+1) or thawed (-1).
func (d *Dir) AddFrozenFrags(n int) { d.foreign += n }

// SetSource names the complete dirfrag that entries are moving out of; nil when the move stops.
func (d *Dir) SetSource(source *Dir) { d.source = source }

// Whole returns the directory of a fragment, or else d.
func (d *Dir) Whole() *Dir { return cmp.Or(d.of, d) }

func (d *Dir) partOf(of *Dir) {
	if d.of != nil {
		d.of.held--
	}
	d.of = of
	if of != nil {
		of.held++
	}
}

// FragAfter returns the index of the first fragment that begins after a cookie.
func (d *Dir) FragAfter(cookie uint64) int {
	return sort.Search(len(d.frags), func(i int) bool { return d.frags[i].cookie > cookie|FragCookie })
}

// FragFor returns the fragment for a cookie, passing over one that is being merged away.
// nil stands for the directory itself.
func (d *Dir) FragFor(cookie uint64) *Dentry {
	for i := d.FragAfter(cookie) - 1; i >= 0; i-- {
		if !d.Header.Whole || d.frags[i].Ino() != d.Header.From {
			return d.frags[i]
		}
	}
	return nil
}

// ForeignFragFor returns the fragment for a name if another rank has it, or nil.
func (d *Dir) ForeignFragFor(name string) *Dentry {
	if d.foreign == 0 {
		return nil
	}
	if f := d.FragFor(Cookie(name)); f != nil && f.IsForeignFrag() {
		return f
	}
	return nil
}

// FragRange describes fragment i to clients.
func (d *Dir) FragRange(i int) *wire.Frag {
	p := &wire.Frag{Ino: d.frags[i].Ino(), From: d.frags[i].cookie &^ FragCookie, To: FragCookie}
	if i+1 < len(d.frags) {
		p.To = d.frags[i+1].cookie &^ FragCookie
	}
	return p
}

// FragWidth returns the share of fragment i, out of MaxFrags.
func (d *Dir) FragWidth(i int) uint64 {
	r := d.FragRange(i)
	return (r.To - r.From) >> FragShift
}

// CachedDir returns the dirfrag that has or would have a name; nil if that needs a read. d may be nil.
func (d *Dir) CachedDir(name string) *Dir {
	if d == nil || !d.FragsKnown() || d.in.stub && !d.complete || d.Header.From != 0 && d.source == nil {
		return nil
	}
	at := d
	if f := d.FragFor(Cookie(name)); f != nil {
		at = f.Contents()
	}
	if at != nil && d.source.Has(name) {
		return d.source
	}
	return at
}

// CachedName looks a name up in any fragment. If dn is nil, known says that it is absent.
func (in *Inode) CachedName(name string) (dn *Dentry, known bool) {
	d := in.dir.CachedDir(name)
	if d == nil {
		return nil, false
	}
	return d.names[name], d.Knows(name)
}

// Move transfers a non-null dentry to another dirfrag of its directory, with its lock,
// leases and waiters. The directory's own header counts it either way.
func (c *Cache) Move(ch *Change, dn *Dentry, to *Dir) {
	from, n := dn.dir, dn.Counted()
	from.remove(dn)
	c.takeOver(dn, to)
	to.insert(dn)
	subdirs := uint64(0)
	if dn.typ == record.ModeDir {
		subdirs = 1
	}
	if h := &from.Header; from.of != nil {
		h.Entries, h.Subdirs = h.Entries-1, h.Subdirs-subdirs
		from.Replace(n, record.Rstat{})
	}
	if h := &to.Header; to.of != nil {
		h.Entries, h.Subdirs = h.Entries+1, h.Subdirs+subdirs
		to.Replace(record.Rstat{}, dn.Counted())
		h.RCtime = wire.MaxTime(h.RCtime, from.Header.RCtime)
	}
	if from.Counts() != to.Counts() {
		to.Whole().Replace(n, dn.Counted())
		c.host.HeaderLoaded(to.Whole())
	}
	if dn.kind == record.Primary {
		to.resident++
		if from.resident--; from.resident == 0 {
			c.Touch(from.in)
		}
	}
	dn.indexed = false
	ch.dentries = append(ch.dentries, from.names[dn.name], dn) // neither is listed yet
	ch.AddHeader(from)
	ch.AddHeader(to)
}

// takeOver files dn under another dirfrag. It leaves a dirty null dentry behind, and replaces
// one that an earlier move left. The next flush drops dn from its former dirty list.
func (c *Cache) takeOver(dn *Dentry, to *Dir) {
	from := dn.dir
	c.forgetName(from, dn.name)
	if stored := !dn.IsNull() || dn.dirty; stored || from.kept[dn.name] != nil {
		left := c.Dentry(from, dn.name)
		left.version, left.cookie = dn.version, dn.cookie
		if stored {
			c.markDirty(left)
		}
	}
	dn.dir, dn.dirty, dn.version = to, false, 0
	if old := to.names[dn.name]; old != nil {
		must.Holdf(old.IsNull() && old.pins == 0 && len(old.leases) == 0, "%v is in use in two places", dn)
		c.dropDentry(old)
		if old.dirty {
			to.changed = slices.DeleteFunc(to.changed, func(x *Dentry) bool { return x == old })
			dn.version = old.version
			c.markDirty(dn)
		}
	}
	to.names[dn.name] = dn
}

// UsedNulls lists by name the null dentries that are in use.
func (c *Cache) UsedNulls(d *Dir) (list []*Dentry) {
	c.env.Work(len(d.names))
	for _, dn := range d.names {
		if dn.IsNull() && c.inUse(dn) {
			list = append(list, dn)
		}
	}
	slices.SortFunc(list, byName)
	return list
}

// MoveNull is Move for a null dentry. to may be nil.
func (c *Cache) MoveNull(dn *Dentry, to *Dir) {
	if to != nil && to != dn.dir && !dn.IsFrag() {
		c.takeOver(dn, to)
		c.noteIdle(dn)
	}
}
