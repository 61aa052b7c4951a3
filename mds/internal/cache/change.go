package cache

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Change lists the objects that one journal entry updates.
type Change struct {
	dentries []*Dentry
	dirs     []*Dir
}

// Reset empties the change for reuse.
func (ch *Change) Reset() { ch.dentries, ch.dirs = ch.dentries[:0], ch.dirs[:0] }

// Changed lists the dentries.
func (ch *Change) Changed() []*Dentry { return ch.dentries }

// AddDentry adds a dentry, with its inode if it is primary, and its dirfrag's header.
func (ch *Change) AddDentry(dn *Dentry) {
	if !slices.Contains(ch.dentries, dn) {
		ch.dentries = append(ch.dentries, dn)
		ch.AddHeader(dn.dir)
	}
}

// AddInode adds an inode and raises its change counter.
func (ch *Change) AddInode(in *Inode) {
	must.Holdf(in.primary != nil, "%v has no primary dentry", in)
	in.Rec.Change++
	ch.AddDentry(in.primary)
}

// AddHeader adds a header. That of a fragment brings its directory's, which counts all entries.
func (ch *Change) AddHeader(d *Dir) {
	for ; d != nil && !slices.Contains(ch.dirs, d); d = d.of {
		ch.dirs = append(ch.dirs, d)
	}
}

// Fill gives the objects their next versions and adds their records to u, an entry of that segment.
func (ch *Change) Fill(u *record.Update, segment journal.Pos) {
	for _, dn := range ch.dentries {
		previous := record.ID{Dir: dn.dir.in.Ino(), Version: dn.version}
		dn.dir.Header.Version++
		dn.version = dn.dir.Header.Version
		u.Dentries = append(u.Dentries, record.DentryUpdate{Dir: previous.Dir, Name: dn.name})
		rec := &u.Dentries[len(u.Dentries)-1]
		dn.linkage(&rec.Link)
		if dn.kind == record.Primary {
			rec.Delta = dn.in.Rec.TakeDelta(previous, record.ID{Dir: rec.Dir, Version: dn.version}, dn.in.InLinksDir())
		}
	}
	for _, d := range ch.dirs {
		d.Header.Version++
		u.Headers = append(u.Headers, record.HeaderUpdate{Dir: d.in.Ino(), Header: d.journaledHeader(segment)})
	}
}

// Journaled marks the objects dirty as of the entry from start to end.
func (c *Cache) Journaled(ch *Change, start, end journal.Pos) {
	for _, dn := range ch.dentries {
		c.markDirty(dn)
		if dn.kind == record.Primary {
			c.account(dn.in)
		}
	}
	for _, d := range ch.dirs {
		c.markDirDirty(d, start, end)
		d.accountOwners()
	}
}

// Stamp calls stamp.Object.Update for the objects.
func (ch *Change) Stamp(pos journal.Pos, client uint64, reply journal.Pos) {
	for _, dn := range ch.dentries {
		dn.Stamp.Update(pos, client, reply)
		if dn.kind == record.Primary {
			dn.in.Stamp.Update(pos, client, reply)
		}
	}
	for _, d := range ch.dirs {
		d.in.ContentsStamp.Update(pos, client, reply)
	}
}
