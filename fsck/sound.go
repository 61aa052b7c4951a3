package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// These tests say that no check would find anything about one inode. They may be stricter than the
// checks, which costs memory, but never more lenient: a new check needs its counterpart here.

// sound reports whether the model can do without an inode, if its data objects are sound too.
func (m *Model) sound(in *inode) bool {
	if m.dirs[in.ino] != nil || len(m.homes[in.ino])+len(m.remotes[in.ino]) > 0 || in.ino < wire.FirstFreeIno {
		return false
	}
	if len(in.names) == 0 {
		return m.soundlyGone(in)
	}
	for i := range in.names {
		if n := &in.names[i]; m.folding.cookies[n.rec.Hash] || !m.mayFoldIn(n.dir, n.name) {
			return false
		}
	}
	home := in.home()
	if !m.covers(in.ino) && (home == nil || home.rec.Type == modeDir) {
		return true // it came into the subtree as the check ended, and was not read
	}
	if home == nil || !m.allocated(in.ino) || !in.touched && !in.indexedAt(home) {
		return false
	}
	rec := home.rec.Inode
	typ := rec.Mode & modeType
	if rec.CutFrom != 0 || slices.ContainsFunc(in.names, func(n deferredName) bool { return n.rec.Type != typ }) ||
		in.contents != nil && typ != modeDir {
		return false
	}
	filed := home.name == mds.StrayName(in.ino) && (&dir{ino: home.dir}).shard() == mds.ShardOf(in.ino)
	switch {
	case home.dir.IsLinksDir():
		return filed && typ != modeDir && m.soundLinks(in, rec)
	case len(in.names) > 1 || len(rec.Backs) > 0:
		return false
	case home.dir.IsStrayDir():
		return filed && rec.Nlink == 0 && (in.contents == nil || in.contents.isEmpty())
	}
	return rec.Nlink == 1 && (typ != modeDir || in.contents != nil && in.contents.matches(rec))
}

// soundlyGone judges a number without names.
func (m *Model) soundlyGone(in *inode) bool {
	if m.p.Live && in.touched { // it was removed during the check
		return in.contents == nil || in.contents.isEmpty()
	}
	if in.contents != nil || in.index == nil {
		return in.contents == nil
	}
	at, err := mds.DecodeIndex(in.index)
	return err == nil && at.Dir.IsStrayDir() && !in.touched
}

// soundLinks judges the names of a hard-linked file, and how it is counted.
func (m *Model) soundLinks(in *inode, rec *mds.InodeRecord) bool {
	if len(rec.Backs) == 0 || int(rec.Nlink) != len(rec.Backs) || nestOf(rec) != chargeOf(rec) {
		return false
	}
	var backs []mds.BackPointer
	for i := range in.names {
		n := &in.names[i]
		if n.rec.Kind == mds.DentryHome {
			continue
		}
		back := mds.BackPointer{Dir: n.dir, Name: n.name}
		if d := m.dirs[n.dir]; d != nil {
			for at := range d.andWholes {
				back.Dir = at.ino
			}
		}
		if c := n.rec.Charge; (c != nil) != (back == rec.Backs[0]) ||
			c != nil && (*c != chargeIn(nestOf(rec)) || n.dirRCtime.Before(rec.Ctime)) {
			return false
		}
		backs = append(backs, back)
	}
	return sameBacks(m.covered(rec.Backs), backs)
}

// soundBlock judges a data object of a sound inode.
func (m *Model) soundBlock(in *inode, b Block) bool {
	if m.p.Live && in.touched {
		return true
	}
	home := in.home()
	if home == nil || home.dir.IsStrayDir() {
		return home != nil
	}
	layout := layoutOf(home.rec.Inode)
	return b.Pool == layout.Pool && layout.FileEnd(b.Index, b.Size) <= top(home.rec.Inode)
}

func (in *inode) indexedAt(home *deferredName) bool {
	at, err := mds.DecodeIndex(in.index)
	return err == nil && at.Dir == home.dir && at.Name == home.name
}

func (c *contents) isEmpty() bool { return c.Totals.Names == 0 && c.BadHeader == "" }

// matches reports whether a directory's header agrees with its names and with its inode.
//
// That makes a loop of folded directories impossible, because each counts more subdirectories than
// any of its children. So the model has one directory of every loop, and with its ancestors all.
func (c *contents) matches(rec *mds.InodeRecord) bool {
	h := c.Header
	if h == nil || c.BadHeader != "" || !c.Object && !c.Journal || h.Of != 0 || h.From != 0 || h.Frags != 0 {
		return false
	}
	has, want := sumsOf(&dir{hdr: *h}), c.Totals.Rstat
	want.RChange, want.RCtime = has.RChange, wire.MaxTime(want.RCtime, has.RCtime)
	want.Owners = has.Owners
	want.RXattrBytes += mds.OwnBytes(rec)
	return h.Entries == c.Totals.Names && h.Subdirs == c.Totals.Subdirs && h.Version >= c.Totals.Version &&
		has == want && has == nestOf(rec) && c.ownersAgree(rec)
}
