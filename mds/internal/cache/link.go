package cache

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Dentry returns the cached dentry of a name, or a new null one. The name must be known to be
// absent, unless a record is about to fill the dentry.
func (c *Cache) Dentry(d *Dir, name string) *Dentry {
	if dn := d.names[name]; dn != nil {
		return dn
	}
	dn := &Dentry{dir: d, name: name}
	dn.Lock[0].Init(locker.Dn, dn)
	d.names[name] = dn
	c.dentries++
	c.used += dentryBytes(name)
	c.noteIdle(dn)
	return dn
}

// Bind links a null dentry to in. The caller updates the header.
func (c *Cache) Bind(dn *Dentry, kind record.Kind, in *Inode) {
	must.Holdf(dn.kind == record.Null && kind != record.Null, "bind %v: kind %d to %d", dn, dn.kind, kind)
	dn.chooseCookie()
	c.attach(dn, kind, in)
	if c.Snapshots.Bound != nil {
		c.Snapshots.Bound(dn)
	}
}

// BindRemote links a null dentry to an inode that need not be cached.
func (c *Cache) BindRemote(dn *Dentry, rec *record.Dentry) {
	dn.chooseCookie()
	c.attachRemote(dn, rec)
}

// Resolve connects a remote dentry to its inode, which has been cached since.
func (dn *Dentry) Resolve(in *Inode) {
	dn.in = in
	in.addRemote(dn)
}

func (c *Cache) attach(dn *Dentry, kind record.Kind, in *Inode) {
	dn.kind, dn.in, dn.ino, dn.typ = kind, in, in.Rec.Ino, in.Rec.Mode&record.ModeType
	dn.dir.insert(dn)
	if kind != record.Primary {
		in.addRemote(dn)
		return
	}
	in.primary = dn
	dn.dir.resident++
	c.loose.remove(dn)
	if in.dir != nil && dn.IsFrag() {
		in.dir.partOf(dn.dir)
	} else if in.dir != nil {
		in.dir.partOf(nil)
	}
}

func (c *Cache) attachRemote(dn *Dentry, rec *record.Dentry) {
	dn.kind, dn.ino, dn.typ = record.Remote, rec.Ino, rec.Type
	if rec.Charge != nil {
		dn.SetCharge(*rec.Charge)
	}
	if rec.Nest != nil {
		dn.SetForeignRstat(*rec.Nest)
	}
	if at := wire.Rank(rec.At - 1); rec.At != 0 && at != c.cfg.Rank {
		dn.SetFileRank(at)
	}
	dn.dir.insert(dn)
	if in := c.inodes[rec.Ino]; in != nil && !in.stub && !dn.IsForeignDir() && !dn.IsForeignFile() {
		dn.Resolve(in)
	}
}

// Unbind makes a dentry null. If it was primary, the caller rebinds or forgets the inode.
func (c *Cache) Unbind(dn *Dentry) {
	if c.Snapshots.Unbinding != nil {
		c.Snapshots.Unbinding(dn)
	}
	c.detach(dn)
}

// detach is Unbind for replay and eviction, which do not change the namespace.
func (c *Cache) detach(dn *Dentry) {
	must.Holdf(dn.kind != record.Null, "unbind %v: null", dn)
	dn.dir.remove(dn)
	if dn.kind == record.Remote {
		dn.more = nil
		if dn.in != nil {
			dn.in.dropRemote(dn)
		}
	} else if dn.in != nil {
		if dn.dir.resident--; dn.dir.resident == 0 {
			c.Touch(dn.dir.in)
		}
		if dn.in.primary == dn {
			dn.in.primary = nil
		}
	}
	dn.kind, dn.in, dn.ino, dn.typ, dn.indexed = record.Null, nil, 0, 0, false
	c.noteIdle(dn)
}

func (d *Dir) insert(dn *Dentry) {
	if _, taken := d.order.ReplaceOrInsert(dn); taken {
		must.Holdf(false, "%v: cookie %#x taken", dn, dn.cookie)
	}
	if dn.IsFrag() {
		d.frags = slices.Insert(d.frags, d.FragAfter(dn.cookie), dn)
		if dn.IsForeignDir() {
			d.foreign++
		}
	}
}

func (d *Dir) remove(dn *Dentry) {
	_, there := d.order.Delete(dn)
	must.Holdf(there, "%v: not in order", dn)
	if dn.IsFrag() {
		if dn.IsForeignDir() {
			d.foreign--
		}
		i := d.FragAfter(dn.cookie)
		d.frags = append(d.frags[:i-1], d.frags[i:]...)
	}
}

// UnpinDentry undoes Dentry.Pin.
func (c *Cache) UnpinDentry(dn *Dentry) {
	dn.pins--
	must.Holdf(dn.pins >= 0, "%v: unpinned too often", dn)
	if dn.pins == 0 {
		c.noteIdle(dn)
	}
}
