package snaptable

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

// ObjectName names the table's object in the metadata pool.
const ObjectName = "snapshots"

// Its omap keys, in their order. No rank caches those before the header, and only rank 0 those from the
// schedules on. What version 0.3.0 cannot decode has keys of its own, which that version ignores.
const (
	changePrefix        = "c."
	rootPrefix          = "d."
	headerKey           = "header"
	lostKey             = "lost"
	rowPrefix           = "r."
	schedulePrefix      = "s."
	termsPrefix         = "t."
	termsFromKey        = "terms-from"
	scheduleTermsPrefix = "u."
	clonesPrefix        = "v."
)

// keptChanges is for how many versions the object has the changed rows.
const keptChanges = 128

func keyOf[N ~uint64](prefix string, n N) string { return fmt.Sprintf("%s%016x", prefix, uint64(n)) }

// RootKey is the key of the dentry that a snapshot's root had.
func RootKey(id wire.SnapID) string { return keyOf(rootPrefix, id) }

func rowKey(id wire.SnapID) string { return keyOf(rowPrefix, id) }

// Object is the stored table.
type Object struct {
	Store objio.Store
	Pool  uint32
	// RowsOnly leaves out of a read what only rank 0 needs.
	RowsOnly bool
}

// ID names it.
func (o Object) ID() wire.ObjectID { return wire.ObjectID{Pool: o.Pool, Name: ObjectName} }

// changeRecord has the rows that one version has changed.
type changeRecord struct{ Rows []wire.Snapshot }

// termsRecord has the terms of the snapshot, or of the directory's schedule, with that number.
type termsRecord struct {
	Of    uint64
	Terms wire.SnapTerms

	Paused bool `wire:"optional"` // of a schedule
}

// Clones are directories that were cloned from a snapshot.
type Clones struct {
	Of   wire.SnapID
	Dirs []wire.Ino
}

// Change is what the next version changes.
type Change struct {
	Rows      []wire.Snapshot
	Schedules []wire.SnapSchedule
	Clones    []Clones
	Roots     []wire.KV   // by RootKey
	TermsFrom wire.SnapID // 0: it stays
}

// keyEdits collects the steps of a write.
type keyEdits struct {
	set    []wire.KV
	remove []string
}

func (e *keyEdits) setTerms(prefix string, r termsRecord) {
	if key := keyOf(prefix, r.Of); r == (termsRecord{Of: r.Of}) {
		e.remove = append(e.remove, key)
	} else {
		e.set = append(e.set, pair(key, &r))
	}
}

func (e *keyEdits) setRow(row wire.Snapshot) {
	if row.State == wire.SnapGone {
		e.remove = append(e.remove, rowKey(row.ID), RootKey(row.ID), keyOf(termsPrefix, row.ID), keyOf(clonesPrefix, row.ID))
		return
	}
	e.setTerms(termsPrefix, termsRecord{Of: uint64(row.ID), Terms: row.Taker()})
	row.Terms = nil
	e.set = append(e.set, pair(rowKey(row.ID), &row))
}

func (e *keyEdits) setSchedule(s wire.SnapSchedule) {
	key := fmt.Sprintf("%s%x", schedulePrefix, uint64(s.Root))
	if s.EverySeconds == 0 {
		e.remove = append(e.remove, key, keyOf(scheduleTermsPrefix, s.Root))
		return
	}
	e.setTerms(scheduleTermsPrefix, termsRecord{Of: uint64(s.Root), Terms: s.Terms(), Paused: s.Paused})
	s.SetTerms(wire.SnapTerms{})
	s.Paused = false
	e.set = append(e.set, pair(key, &s))
}

// Write stores a change of the table whose header is h. Only rows make a new version.
func (o Object) Write(h Header, c Change, done func(error)) {
	var e keyEdits
	for _, row := range c.Rows {
		h.Last = max(h.Last, row.ID)
		e.setRow(row)
	}
	for _, s := range c.Schedules {
		e.setSchedule(s)
	}
	for _, clones := range c.Clones {
		e.set = append(e.set, pair(keyOf(clonesPrefix, clones.Of), &clones))
	}
	if c.TermsFrom != 0 {
		e.set = append(e.set, pair(termsFromKey, &Header{Last: c.TermsFrom}))
	}
	if len(c.Rows) > 0 {
		h.Version++
		e.set = append(e.set, pair(keyOf(changePrefix, h.Version), &changeRecord{c.Rows}))
		if h.Version > keptChanges {
			e.remove = append(e.remove, keyOf(changePrefix, h.Version-keptChanges))
		}
	}
	e.set = append(e.set, pair(headerKey, &h))
	o.write(c.Roots, []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: e.set}, {Kind: wire.ObjOmapRemove, Keys: e.remove}}, done)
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

func pair[T Header | wire.Snapshot | wire.SnapSchedule | changeRecord | termsRecord | Clones](key string, value *T) wire.KV {
	b, err := wire.Append(nil, value)
	must.NoErr(err, "encode %s of the snapshot table", key)
	return wire.KV{Key: key, Val: b}
}
