package cache

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Replay applies the records of an entry that are newer than the cached ones (ES5). It reads no
// object: directories stay incomplete, and their inodes stubs, until they are needed.
func (c *Cache) Replay(e *record.Entry, start, end journal.Pos) error {
	// All dentries are unbound first, because an inode may move between any two of them.
	var unbound []*Inode
	dentries, recs := make([]*Dentry, 0, len(e.Dentries)), make([]record.Dentry, 0, len(e.Dentries))
	for _, x := range e.Dentries {
		rec, err := record.DecodeDentry(x.Rec)
		if err != nil {
			return err
		}
		dn := c.Dentry(c.stubDir(x.Dir), x.Name)
		if dn.version >= rec.Version {
			continue
		}
		if err := c.notePartial(dn, &rec, x.Delta); err != nil {
			return err
		}
		if dn.kind == record.Primary {
			unbound = append(unbound, dn.in)
		}
		if !dn.IsNull() {
			c.detach(dn)
		}
		dn.version, dn.cookie = rec.Version, rec.Hash
		c.markDirty(dn)
		c.markDirDirty(dn.dir, start, end)
		dentries, recs = append(dentries, dn), append(recs, rec)
	}
	for i, dn := range dentries {
		if err := c.replayLink(dn, &recs[i]); err != nil {
			return err
		}
	}
	for _, in := range unbound {
		if in.primary == nil && !in.dropped {
			c.forgetTree(in)
		}
	}
	for _, x := range e.Headers {
		h, err := record.DecodeHeader(x.Rec)
		if err != nil {
			return err
		}
		if d := c.stubDir(x.Dir); !d.hasHeader || h.Version > d.Header.Version {
			if err := d.replayHeader(h); err != nil {
				return err
			}
			c.markDirDirty(d, start, end)
			d.partOf(nil)
			if h.Of != 0 {
				d.partOf(c.stubDir(h.Of)) // the entry has that header too
			}
		}
	}
	for _, row := range e.Moves { // an exported subtree leaves the cache unflushed
		if in := c.inodes[row.Ino]; row.State == record.Exported && in != nil && in.primary == nil {
			c.forgetTree(in)
		}
	}
	return nil
}

// forgetTree drops an inode and all that a standby has kept below it.
func (c *Cache) forgetTree(in *Inode) {
	if d := in.dir; d != nil {
		for _, dn := range d.Sorted() {
			if child := dn.in; dn.kind == record.Primary && child != nil {
				c.detach(dn)
				c.forgetTree(child)
			}
		}
		if d.held > 0 {
			for _, frag := range c.Dirs(func(x *Inode) bool { return x.stub && x.dir != nil && x.dir.of == d }) {
				if !frag.dropped {
					c.forgetTree(frag)
				}
			}
		}
	}
	c.Forget(in)
}

func (c *Cache) replayLink(dn *Dentry, rec *record.Dentry) error {
	if rec.Kind != record.Null {
		if changed := dn.resolveCookie(); changed != nil {
			c.markDirty(changed)
		}
	}
	switch in := c.inodes[rec.Ino]; {
	case rec.Kind == record.Null:
	case rec.Kind == record.Remote:
		c.attachRemote(dn, rec)
	case rec.Kind != record.Primary:
		return fmt.Errorf("%v: kind %d", dn, rec.Kind)
	case !rec.HasInode():
		return fmt.Errorf("%v: home without its inode", dn)
	case in != nil && in.primary != nil:
		return fmt.Errorf("%v: %v is at home in %v", dn, in, in.primary)
	default:
		c.attach(dn, record.Primary, c.install(rec))
	}
	return nil
}

func (c *Cache) stubDir(ino wire.Ino) *Dir {
	if c.inodes[ino] == nil {
		c.Add(record.Inode{Ino: ino, Mode: record.ModeDir, Nlink: 1}).stub = true
	}
	return c.DirOf(c.inodes[ino])
}

// notePartial takes a record that is about to replace that of dn. d is nil for a whole one.
func (c *Cache) notePartial(dn *Dentry, rec *record.Dentry, d *record.Delta) error {
	p := c.partial
	if d == nil {
		delete(p, dn)
		return nil
	}
	if rec.Inode == nil {
		return fmt.Errorf("%v: edits without an inode", dn)
	}
	h := p[dn]
	if h == nil {
		h = &record.History{}
		p[dn] = h
		if dn.kind == record.Primary && dn.ino == rec.Ino {
			h.Base(&dn.in.Rec, dn.version)
		}
	}
	h.Add(&rec.Inode.Inode, rec.Version, d)
	return nil
}

const baseReads = 32 // in flight

// FinishReplay rebuilds the lists that the journal left out, then calls done. Where the journal
// has no whole record, the dirfrag object has one.
func (c *Cache) FinishReplay(done func()) {
	p := c.partial
	maps.DeleteFunc(p, func(dn *Dentry, _ *record.History) bool { return dn.dropped || dn.in == nil })
	todo := slices.SortedFunc(maps.Keys(p), func(a, b *Dentry) int { return cmp.Compare(a.Ino(), b.Ino()) })
	reading := 0
	var next func()
	next = func() {
		for ; len(todo) > 0 && reading < baseReads; todo = todo[1:] {
			dn := todo[0]
			if p[dn].HasBase() {
				c.completeRecord(dn)
				continue
			}
			reading++
			c.readBase(dn, func() {
				reading--
				c.completeRecord(dn)
				next()
			})
		}
		if reading == 0 {
			done()
		}
	}
	next()
}

func (c *Cache) readBase(dn *Dentry, done func()) {
	key, got := dn.name+record.KeySuffix, map[string][]byte{}
	objio.ReadKeys(c.store, c.dirObject(dn.dir.in.Ino()), []string{key}, got, func(e uint32) {
		rec, err := record.DecodeDentry(got[key])
		switch {
		case e != 0:
			err = fmt.Errorf("errno %d", e)
		case got[key] == nil:
			err = errors.New("it is missing")
		case err == nil && (rec.Inode == nil || rec.Ino != dn.ino):
			err = fmt.Errorf("it does not hold inode %v", dn.ino)
		}
		switch {
		case err == nil:
			c.partial[dn].Base(&rec.Inode.Inode, rec.Version)
		case c.cfg.Repair: // fsck rebuilds the back-pointers
			c.env.Errorf("%v keeps only the xattrs and back-pointers that the journal has: %v", dn, err)
		default:
			c.env.Fail(fmt.Errorf("mds: read the record of %v that the journal edits: %w", dn, err))
			return
		}
		done()
	})
}

func (c *Cache) completeRecord(dn *Dentry) {
	c.partial[dn].Restore(&dn.in.Rec)
	delete(c.partial, dn)
	c.account(dn.in)
	c.host.Added(dn.in)
}
