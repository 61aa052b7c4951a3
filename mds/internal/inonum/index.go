package inonum

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const indexShift = 12 // an index object covers 4096 numbers

// ObjectName names the object that has the index entry of ino.
func ObjectName(ino wire.Ino) string { return fmt.Sprintf("index.%x", uint64(ino)>>indexShift) }

// Key is the omap key of that entry.
func Key(ino wire.Ino) string { return strconv.FormatUint(uint64(ino), 16) }

// Entry says where an inode's primary dentry is.
type Entry struct {
	Ino      wire.Ino
	Location []byte // nil removes the entry
}

// Index reads and writes the index objects, which all ranks share.
type Index struct {
	store      objio.Store
	pool       uint32
	tombstones []tombstone
}

type tombstone struct {
	ino wire.Ino
	pos journal.Pos
}

// NewIndex returns the index in the given pool.
func NewIndex(store objio.Store, pool uint32) *Index { return &Index{store: store, pool: pool} }

func (x *Index) object(ino wire.Ino) wire.ObjectID {
	return wire.ObjectID{Pool: x.pool, Name: ObjectName(ino)}
}

// Lookup reads the location of ino, which is nil if the index has none.
func (x *Index) Lookup(ino wire.Ino, done func(errno uint32, location []byte)) {
	key, got := Key(ino), map[string][]byte{}
	objio.ReadKeys(x.store, x.object(ino), []string{key}, got, func(e uint32) { done(e, got[key]) })
}

// Update writes entries once the journal is durable up to after. It returns how often it will call
// done: once for each object.
func (x *Index) Update(after journal.Pos, entries []Entry, done objio.Done) int {
	return x.write(after, []wire.ObjOp{{Kind: wire.ObjCreate}}, entries, done)
}

func (x *Index) write(after journal.Pos, first []wire.ObjOp, entries []Entry, done objio.Done) (objects int) {
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Ino, b.Ino) })
	for ; len(entries) > 0; objects++ {
		var set []wire.KV
		var remove []string
		ino, ops := entries[0].Ino, slices.Clone(first)
		for ; len(entries) > 0 && entries[0].Ino>>indexShift == ino>>indexShift; entries = entries[1:] {
			if e := entries[0]; e.Location != nil {
				set = append(set, wire.KV{Key: Key(e.Ino), Val: e.Location})
			} else {
				remove = append(remove, Key(e.Ino))
			}
		}
		if len(set) > 0 {
			ops = append(ops, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: set})
		}
		if len(remove) > 0 {
			ops = append(ops, wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: remove})
		}
		x.store.Do(after, x.object(ino), ops, func(errno uint32, res []wire.ObjResult) {
			if errno == 0 && len(set) == 0 {
				x.removeIfEmpty(x.object(ino))
			}
			done(errno, res)
		})
	}
	return objects
}

// removeIfEmpty removes an index object that has no entry. The OSD refuses that if any rank has changed
// the object since it was read. An empty one that a crash leaves behind does no harm.
func (x *Index) removeIfEmpty(obj wire.ObjectID) {
	read := []wire.ObjOp{{Kind: wire.ObjStat}, {Kind: wire.ObjOmapRange, Max: 1}}
	x.store.Do(0, obj, read, func(errno uint32, res []wire.ObjResult) {
		if errno == 0 && len(res) == len(read) && len(res[1].Pairs) == 0 && !res[1].More {
			remove := []wire.ObjOp{{Kind: wire.ObjAssertVersion, AssertN: res[0].Version}, {Kind: wire.ObjRemove}}
			x.store.Do(0, obj, remove, objio.Ignore)
		}
	})
}

// RemoveAfter keeps the entry of a removed directory until the journal has expired up to pos.
func (x *Index) RemoveAfter(ino wire.Ino, pos journal.Pos) {
	x.tombstones = append(x.tombstones, tombstone{ino, pos})
}

// Expired removes the entries that were kept until pos. One that stays behind does no harm.
func (x *Index) Expired(pos journal.Pos) {
	var gone []Entry
	for ; len(x.tombstones) > 0 && x.tombstones[0].pos <= pos; x.tombstones = x.tombstones[1:] {
		gone = append(gone, Entry{Ino: x.tombstones[0].ino})
	}
	x.write(0, nil, gone, objio.Ignore)
}
