// Package holds records which clones read from a snapshot. A deleted snapshot is trimmed only when none
// does.
//
// A hold is an omap key with the clone's inode number. Its value is empty while the clone exists. If a
// purged clone may still be in snapshots, the value is its last wire.Keep.
package holds

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cover"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Prefix begins the names of the objects.
const Prefix = "holds."

const (
	shards   = 16 // objects of one snapshot
	maxBatch = 1024
)

// Holds is one rank's access to them.
type Holds struct {
	Env   *env.Env
	Store objio.Store
	Cover *cover.Cover
	Pool  uint32

	queue   []change // one for each request or purge that waits
	writing bool
}

type change struct {
	after   journal.Pos
	ino     wire.Ino
	origins []wire.Origin
	value   []byte // nil removes the hold
	done    func()
}

func (h *Holds) object(snap wire.SnapID, shard wire.Ino) wire.ObjectID {
	return wire.ObjectID{Pool: h.Pool, Name: objectName(snap, shard)}
}

func objectName(snap wire.SnapID, shard wire.Ino) string {
	return fmt.Sprintf("%s%x.%x", Prefix, uint64(snap), uint64(shard%shards))
}

// Place returns the object and the key of a clone's hold on a snapshot.
func Place(snap wire.SnapID, clone wire.Ino) (object, key string) {
	return objectName(snap, clone>>12), cache.StrayName(clone)
}

// Add stores the holds of a clone once the journal is durable up to after.
func (h *Holds) Add(after journal.Pos, clone wire.Ino, origins []wire.Origin, done func()) {
	h.queue = append(h.queue, change{after, clone, origins, []byte{}, done})
	h.write()
}

// Release ends the holds of a purged file.
func (h *Holds) Release(in *cache.Inode, done func()) {
	c := change{in.Stamp.Pos(), in.Ino(), in.Rec.Snapshots().Origins, nil, done}
	if keep := h.Cover.Keep(in); keep != nil {
		var err error
		c.value, err = wire.Append(nil, keep)
		must.NoErr(err, "encode the Keep of %v", in)
	}
	h.queue = append(h.queue, c)
	h.write()
}

// write stores one batch at a time. Neighbouring inode numbers share an object.
func (h *Holds) write() {
	if h.writing || len(h.queue) == 0 {
		return
	}
	batch := h.queue[:min(len(h.queue), maxBatch)]
	h.queue, h.writing = h.queue[len(batch):], true
	var after journal.Pos
	var order []wire.ObjectID
	vectors := map[wire.ObjectID][]wire.ObjOp{}
	for _, c := range batch {
		after = max(after, c.after)
		for _, o := range c.origins {
			name, key := Place(o.Snap, c.ino)
			obj := wire.ObjectID{Pool: h.Pool, Name: name}
			if vectors[obj] == nil {
				order, vectors[obj] = append(order, obj), []wire.ObjOp{{Kind: wire.ObjOmapSet}, {Kind: wire.ObjOmapRemove}}
			}
			if ops := vectors[obj]; c.value != nil {
				ops[0].Pairs = append(ops[0].Pairs, wire.KV{Key: key, Val: c.value})
			} else {
				ops[1].Keys = append(ops[1].Keys, key)
			}
		}
	}
	written := waits.Countdown(len(order), func() {
		for _, c := range batch {
			c.done()
		}
		h.writing = false
		h.write()
	})
	for _, obj := range order {
		ops := vectors[obj]
		if len(ops[0].Pairs) == 0 { // a purge that is repeated must not bring the object back
			ops = ops[1:]
		}
		h.change(after, obj, ops, written)
	}
}

// change repeats a write until it succeeds.
func (h *Holds) change(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done func()) {
	key := damage.Key{Part: damage.Object, Name: obj.Name}
	h.Store.Do(after, obj, ops, func(e uint32, _ []wire.ObjResult) {
		if e != 0 && e != objio.NotFound {
			h.Env.Damaged(key, fmt.Errorf("write %v: errno %d", obj, e), func() { h.change(after, obj, ops, done) })
			return
		}
		h.Env.Damage.Clear(key)
		done()
	})
}

// Held finds out whether a clone, or a snapshot of one, may read from a snapshot.
func (h *Holds) Held(snap wire.SnapID, done func(bool)) { h.search(snap, 0, "", done) }

func (h *Holds) search(snap wire.SnapID, shard wire.Ino, after string, done func(bool)) {
	inForce := func(kv wire.KV) bool {
		var keep wire.Keep
		return len(kv.Val) == 0 || wire.Unmarshal(kv.Val, &keep) != nil || h.Cover.Table.NewestOf(keep.Roots, keep.ID) > snap
	}
	obj := h.object(snap, shard)
	h.Store.Do(0, obj, []wire.ObjOp{{Kind: wire.ObjOmapRange, From: after, Max: maxBatch}}, func(e uint32, res []wire.ObjResult) {
		switch {
		case e != 0 && e != objio.NotFound:
			h.Env.Errorf("snapshot %d is kept, because %v cannot be read: errno %d", snap, obj, e)
			done(true)
		case e == 0 && slices.ContainsFunc(res[0].Pairs, inForce):
			done(true)
		case e == 0 && res[0].More:
			h.search(snap, shard, res[0].Pairs[len(res[0].Pairs)-1].Key, done)
		case shard+1 < shards:
			h.search(snap, shard+1, "", done)
		default:
			done(false)
		}
	})
}

// Remove deletes the objects of a snapshot that is not held.
func (h *Holds) Remove(snap wire.SnapID, done func()) {
	removed := waits.Countdown(shards, done)
	for shard := range wire.Ino(shards) {
		h.change(0, h.object(snap, shard), []wire.ObjOp{{Kind: wire.ObjRemove}}, removed)
	}
}
