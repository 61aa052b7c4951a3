// Package snapread reads the dirfrags of snapshots. They never change, so any rank reads them from the
// OSDs without locks, caps or its cache. Clients put the fragments of a directory together.
package snapread

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	pageEntries = 512
	pageBytes   = 2 << 20 // of records
)

// Reader needs no rank, so that fsck can use it too.
type Reader struct {
	// ReadAt is that of objio.Client.
	ReadAt func(snap, other wire.SnapID, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done)
	Table  *snaptable.Table
	Pool   uint32
	Ranks  func() int // that there have ever been

	Layouts *layout.Policy // nil: entries get no settings
}

// read is one request.
type read struct {
	*Reader
	*wire.SnapRequest
	policy *confine.Policy
	out    wire.SnapReply
	err    error
	done   func(errno.Code, wire.SnapReply)
}

// Read answers OpSnapRead. policy may be nil.
func (r *Reader) Read(m *wire.SnapRequest, policy *confine.Policy, done func(errno.Code, wire.SnapReply)) {
	x := &read{Reader: r, SnapRequest: m, policy: policy, out: wire.SnapReply{ID: m.ID}, done: done}
	row, second, other := r.Table.Get(m.ID), r.Table.Get(m.Other), wire.SnapID(0)
	list := wire.ObjOp{Kind: wire.ObjOmapRange, From: m.After, Max: pageEntries}
	switch {
	case m.Owners && policy != nil:
		done(errno.EPERM, x.out)
		return
	case m.Owners && m.Part != wire.SnapNamed && m.Part != wire.SnapRoot:
		done(errno.EINVAL, x.out)
		return
	case row == nil || row.State > wire.SnapDeleted:
		done(errno.ESTALE, x.out)
		return
	case m.Part == wire.SnapChanged && m.Other == wire.SnapLatest:
		other = m.Other
	case m.Part == wire.SnapChanged && (second == nil || second.State > wire.SnapLive):
		done(errno.ESTALE, x.out)
		return
	case m.Part == wire.SnapChanged && second.Root != row.Root, m.Part == wire.SnapRoot && m.Dir != row.Root:
		done(errno.EINVAL, x.out)
		return
	case m.Part == wire.SnapRoot:
		x.root()
		return
	case m.Part == wire.SnapChanged:
		other = m.Other
	case m.Part == wire.SnapNamed:
		list = wire.ObjOp{Kind: wire.ObjOmapGet, Keys: []string{m.Name + record.KeySuffix}}
	case m.Part == wire.SnapFrags && m.After == "":
		list.From, list.Max = "/", 1 // most directories have none
	}
	r.ReadAt(m.ID, other, r.object(m.Dir), []wire.ObjOp{{Kind: wire.ObjGetXattrs}, list}, x.listed)
}

func (r *Reader) object(dir wire.Ino) wire.ObjectID {
	return wire.ObjectID{Pool: r.Pool, Name: record.DirObjectName(dir)}
}

func (x *read) finish(err error) {
	if err = cmp.Or(x.err, err); err != nil {
		x.done(errno.EIO, wire.SnapReply{Reason: fmt.Sprintf("snapshot %d, directory %v: %v", x.ID, x.Dir, err)})
	} else {
		x.done(errno.OK, x.out)
	}
}

func (x *read) root() {
	get := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: []string{snaptable.RootKey(x.ID)}}}
	x.ReadAt(0, 0, snaptable.Object{Pool: x.Pool}.ID(), get, func(e uint32, res []wire.ObjResult) {
		if e != 0 || len(res[0].Pairs) == 0 {
			x.finish(fmt.Errorf("its inode cannot be read: errno %d", e))
			return
		}
		x.out.Entries = make([]wire.SnapEntry, 1)
		x.fill(&x.out.Entries[0], res[0].Pairs[0].Val)
		x.finish(nil)
	})
}

func (x *read) listed(e uint32, res []wire.ObjResult) {
	if e != 0 {
		x.finish(fmt.Errorf("its object cannot be read: errno %d", e))
		return
	}
	h, err := record.HeaderOf(res[0].Pairs)
	x.err, x.out.More = err, res[1].More
	x.out.Header = wire.SnapHeader{Entries: h.Entries, Subdirs: h.Subdirs, Mtime: h.Mtime, Ctime: h.Ctime,
		RBytes: h.RBytes, RFiles: h.RFiles, RSubdirs: h.RSubdirs, Moving: h.From != 0, RChange: h.RChange}
	hints, frags := map[wire.Ino]wire.Rank{}, map[string]wire.Ino{}
	for _, kv := range res[1].Pairs {
		name, _ := record.NameOfKey(kv.Key)
		n, isFrag := cache.FragNumber(name)
		if x.Part == wire.SnapFrags && !isFrag {
			x.out.More = false
			break
		}
		x.out.Next = kv.Key
		if isFrag && x.Part != wire.SnapFrags {
			frags[kv.Key] = x.inoOf(kv.Val)
			continue
		}
		entry := wire.SnapEntry{Name: name, From: n << cache.FragShift}
		if x.Part != wire.SnapChanged {
			if at := x.fill(&entry, kv.Val); entry.Remote {
				hints[entry.Stat.Ino] = at
			}
		}
		x.out.Entries = append(x.out.Entries, entry)
	}
	if x.Part == wire.SnapChanged && len(frags) > 0 {
		x.compareFrags(frags)
		return
	}
	// A remote dentry names no rank for a directory, and may name a former one for a file.
	x.resolve(func(ino wire.Ino, rank wire.Rank) bool { return hints[ino] == rank }, func() {
		x.resolve(func(ino wire.Ino, rank wire.Rank) bool { return hints[ino] != rank }, x.resolved)
	})
}

func (x *read) inoOf(encoded []byte) wire.Ino {
	dn, err := record.DecodeDentry(encoded)
	x.err = cmp.Or(x.err, err)
	return dn.Ino
}

// compareFrags finds those that were merged away. Their objects stay unchanged until they are purged.
func (x *read) compareFrags(frags map[string]wire.Ino) {
	get := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: slices.Sorted(maps.Keys(frags))}}
	x.ReadAt(x.Other, 0, x.object(x.Dir), get, func(e uint32, res []wire.ObjResult) {
		for i := 0; e == 0 && i < len(res[0].Pairs); i++ { // after an error, all count as changed
			if kv := res[0].Pairs[i]; frags[kv.Key] == x.inoOf(kv.Val) {
				delete(frags, kv.Key)
			}
		}
		x.out.Unshared = slices.Sorted(maps.Values(frags))
		x.finish(nil)
	})
}

func unresolved(e wire.SnapEntry) bool { return e.Remote && e.Stat.Valid == 0 }

// resolve looks for the inodes of remote entries in the links directories of some ranks.
func (x *read) resolve(try func(wire.Ino, wire.Rank) bool, next func()) {
	keys, entries := map[wire.Ino][]string{}, map[string][]*wire.SnapEntry{}
	for i := range x.out.Entries {
		e := &x.out.Entries[i]
		if !unresolved(*e) {
			continue
		}
		key := cache.StrayName(e.Stat.Ino) + record.KeySuffix
		entries[key] = append(entries[key], e)
		for rank := range wire.Rank(x.Ranks()) {
			if dir := wire.LinksDir(rank, int(e.Stat.Ino%wire.SystemShards)); try(e.Stat.Ino, rank) && len(entries[key]) == 1 {
				keys[dir] = append(keys[dir], key)
			}
		}
	}
	ended := waits.Countdown(len(keys)+1, next)
	for _, dir := range slices.Sorted(maps.Keys(keys)) {
		x.ReadAt(x.ID, 0, x.object(dir), []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys[dir]}}, func(e uint32, res []wire.ObjResult) {
			if e == 0 {
				for _, kv := range res[0].Pairs {
					for _, entry := range entries[kv.Key] {
						x.fill(entry, kv.Val)
					}
				}
			} else if e != objio.NotFound {
				x.err = fmt.Errorf("%v cannot be read: errno %d", x.object(dir), e)
			}
			ended()
		})
	}
	ended()
}

// resolved ends the page where it has become too large, or before an inode that did not fit an answer.
func (x *read) resolved() {
	size := 0
	for i, e := range x.out.Entries {
		if unresolved(e) && i == 0 {
			x.err = fmt.Errorf("the inode %v of %q is missing", e.Stat.Ino, e.Name)
			break
		} else if unresolved(e) || size > pageBytes {
			x.out.Entries, x.out.More, x.out.Next = x.out.Entries[:i], true, x.out.Entries[i-1].Name+record.KeySuffix
			break
		}
		size += len(e.Stat.InlineData) + len(e.Stat.Target)
		for _, kv := range e.Stat.Xattrs {
			size += len(kv.Key) + len(kv.Val)
		}
	}
	x.finish(nil)
}

// fill decodes a dentry. For a remote one it returns the rank that it names.
func (x *read) fill(e *wire.SnapEntry, encoded []byte) wire.Rank {
	dn, err := record.DecodeDentry(encoded)
	x.err, e.Stat.Ino = cmp.Or(x.err, err), dn.Ino
	if err != nil || !dn.HasInode() {
		e.Remote = true
		return wire.Rank(dn.At - 1)
	}
	v := dn.Inode.Cached()
	e.Stat = wire.InodeStat{Ino: v.Ino, Valid: wire.MaskAll, Target: v.Target, Flags: v.Flags(), TimeSeq: v.TimeSeq,
		HasXattrs: true, HasACL: v.HasACL(), Xattrs: v.VisibleXattrs(), Attr: v.Attr()}
	_, isFrag := cache.FragNumber(e.Name)
	e.Denied = !isFrag && x.policy.Hides(confine.Inode{Mode: v.Mode, UID: v.UID, GID: v.GID, HasACL: v.HasACL()})
	if v.Mode&record.ModeType == record.ModeReg && !e.Denied && !v.Guessed() {
		e.Stat.InlineData, e.Stat.Origins = v.Inline(), v.Snapshots().Origins
		e.Stat.Origins = append(e.Stat.Origins, moveMarks(&v)...)
		e.Stat.SetFileLayout(v.Layout())
	}
	if x.Layouts != nil && !e.Denied && !isFrag {
		x.addSettings(e, &v)
	}
	return wire.NoRank
}

// moveMarks are origins that provide nothing, and whose number changes with each move to another pool. Only
// the objects of one pool can be compared between two snapshots. Mounts of all releases take a file whose
// origins differ for changed throughout.
func moveMarks(v *record.Inode) []wire.Origin {
	moves := v.Moved().Count
	if moves == 0 {
		return nil
	}
	return slices.Repeat([]wire.Origin{{Ino: v.Ino}}, int(1+(moves-1)%wire.MaxOrigins))
}
