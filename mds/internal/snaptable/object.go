package snaptable

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

// ObjectName names the table's object in the metadata pool.
const ObjectName = "snapshots"

// Its omap keys. The dentries of roots sort first, because a rank does not cache them.
const (
	rootPrefix     = "d."
	headerKey      = "header"
	lostKey        = "lost"
	rowPrefix      = "r."
	schedulePrefix = "s."
)

// RootKey is the key of the dentry that a snapshot's root had.
func RootKey(id wire.SnapID) string { return fmt.Sprintf("%s%016x", rootPrefix, uint64(id)) }

func rowKey(id wire.SnapID) string { return fmt.Sprintf("%s%016x", rowPrefix, uint64(id)) }

// Object is the stored table.
type Object struct {
	Store objio.Store
	Pool  uint32
}

// ID names it.
func (o Object) ID() wire.ObjectID { return wire.ObjectID{Pool: o.Pool, Name: ObjectName} }

// Read reads one version, and starts again if the table changes between two pages.
func (o Object) Read(done func(*Table, error)) { o.readFrom(&Table{}, headerKey, done) }

func (o Object) readFrom(t *Table, after string, done func(*Table, error)) {
	ops := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: []string{headerKey}}, {Kind: wire.ObjOmapRange, From: after, Max: wire.MaxSnapPage}}
	o.Store.Do(0, o.ID(), ops, func(errno uint32, res []wire.ObjResult) {
		earlier := t.Version
		switch {
		case errno != 0 && errno != objio.NotFound:
			done(nil, fmt.Errorf("read the snapshot table: errno %d", errno))
			return
		case errno != 0:
			done(t, nil)
			return
		}
		for _, kv := range slices.Concat(res[0].Pairs, res[1].Pairs) {
			if err := t.decode(kv); err != nil {
				done(nil, fmt.Errorf("snapshot table, key %q: %w", kv.Key, err))
				return
			}
			after = kv.Key
		}
		switch {
		case earlier != 0 && earlier != t.Version:
			o.Read(done)
		case res[1].More:
			o.readFrom(t, after, done)
		default:
			done(t, nil)
		}
	})
}

func (t *Table) decode(kv wire.KV) (err error) {
	switch {
	case kv.Key == headerKey:
		return wire.Unmarshal(kv.Val, &t.Header)
	case kv.Key == lostKey:
		var h Header
		err = wire.Unmarshal(kv.Val, &h)
		t.LostUpTo = h.Last
	case strings.HasPrefix(kv.Key, rowPrefix):
		var row wire.Snapshot
		if err = wire.Unmarshal(kv.Val, &row); err == nil {
			t.put(row)
		}
	case strings.HasPrefix(kv.Key, schedulePrefix):
		var s wire.SnapSchedule
		if err = wire.Unmarshal(kv.Val, &s); err == nil {
			t.SetSchedule(s)
		}
	}
	return err
}

// Change is what the next version changes.
type Change struct {
	Rows      []wire.Snapshot
	Schedules []wire.SnapSchedule
	Roots     []wire.KV // by RootKey
}

// Write stores a change of the table whose header is h. Only rows make a new version.
func (o Object) Write(h Header, c Change, done func(error)) {
	set, remove := wire.ObjOp{Kind: wire.ObjOmapSet}, wire.ObjOp{Kind: wire.ObjOmapRemove}
	for _, row := range c.Rows {
		h.Last = max(h.Last, row.ID)
		if key := rowKey(row.ID); row.State == wire.SnapGone {
			remove.Keys = append(remove.Keys, key, RootKey(row.ID))
		} else {
			set.Pairs = append(set.Pairs, pair(key, &row))
		}
	}
	for _, s := range c.Schedules {
		if key := fmt.Sprintf("%s%x", schedulePrefix, uint64(s.Root)); s.EverySeconds == 0 {
			remove.Keys = append(remove.Keys, key)
		} else {
			set.Pairs = append(set.Pairs, pair(key, &s))
		}
	}
	if len(c.Rows) > 0 {
		h.Version++
	}
	set.Pairs = append(set.Pairs, pair(headerKey, &h))
	o.write(c.Roots, []wire.ObjOp{set, remove}, done)
}

// write sends the dentries that do not fit one operation ahead. No row names them yet.
func (o Object) write(roots []wire.KV, last []wire.ObjOp, done func(error)) {
	const mostBytes = 2 << 20
	n := 0
	for size := 0; n < len(roots) && size < mostBytes; n++ {
		size += len(roots[n].Val)
	}
	ops := []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: roots[:n]}}
	if n == len(roots) {
		ops = append(ops, last...)
	}
	o.Store.Do(0, o.ID(), ops, func(errno uint32, _ []wire.ObjResult) {
		switch {
		case errno != 0:
			done(fmt.Errorf("write the snapshot table: errno %d", errno))
		case n < len(roots):
			o.write(roots[n:], last, done)
		default:
			done(nil)
		}
	})
}

func pair[T Header | wire.Snapshot | wire.SnapSchedule](key string, value *T) wire.KV {
	b, err := wire.Append(nil, value)
	must.NoErr(err, "encode %s of the snapshot table", key)
	return wire.KV{Key: key, Val: b}
}
