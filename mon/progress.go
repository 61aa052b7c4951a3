package mon

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// An OSD cannot tell an ordinary restart from the return of an older disk. So the monitors remember how far
// each store's log has come, and mark an OSD that boots with less (docs/internals/replication.md, R15).

const (
	minProgressWait    = second
	progressWaitPerOSD = second / 100 // keeps the records of a large cluster to a few KiB a second
)

// storeProgress is a position that a store's write-ahead log has reached.
type storeProgress struct {
	_msgpack struct{} `msgpack:",as_array"`
	Store    clustermap.Member
	Logged   uint64
	// Forked is the epoch in which the store last booted from an older disk. The history that it has left behind
	// may have a longer log, but has no such map.
	Forked wire.Epoch
}

// progressTable is in no map, since it changes with every write. It is never changed in place.
type progressTable struct {
	_msgpack struct{}        `msgpack:",as_array"`
	Stores   []storeProgress // ordered by ID and UUID
}

func (t *progressTable) all() []storeProgress {
	if t == nil {
		return nil
	}
	return t.Stores
}

func compareProgress(p storeProgress, store clustermap.Member) int {
	return cmp.Or(cmp.Compare(p.Store.ID, store.ID), bytes.Compare(p.Store.UUID[:], store.UUID[:]))
}

// of returns a row of zeros for a store that has reported nothing.
func (t *progressTable) of(store clustermap.Member) storeProgress {
	if i, found := slices.BinarySearchFunc(t.all(), store, compareProgress); found {
		return t.Stores[i]
	}
	return storeProgress{Store: store}
}

// setProgress records a row. It drops the rows of the stores that are gone, unless a PG would take one back.
func (e *edit) setProgress(row storeProgress) {
	if e.progress == nil {
		m := e.old.OSD
		isForgotten := func(p storeProgress) bool { return m.StoreGone(p.Store) && !isNamed(m, p.Store) }
		e.progress = &progressTable{Stores: slices.DeleteFunc(slices.Clone(e.old.progress.all()), isForgotten)}
	}
	if i, found := slices.BinarySearchFunc(e.progress.Stores, row.Store, compareProgress); found {
		e.progress.Stores[i] = row
	} else {
		e.progress.Stores = slices.Insert(e.progress.Stores, i, row)
	}
}

// isNamed reports whether a store is a present or former member of some PG.
func isNamed(m *clustermap.OSDMap, store clustermap.Member) bool {
	for _, cfg := range m.PGs {
		if cfg.Has(store) || slices.ContainsFunc(cfg.Former, func(f clustermap.Former) bool { return f.Member == store }) {
			return true
		}
	}
	return false
}

// bootsShort reports whether the OSD's disk lacks writes that it has made.
func (c *OSDBoot) bootsShort(s State) bool {
	restarted := s.OSD.OSDs[c.ID].Instance != c.Instance
	known := s.progress.of(clustermap.Member{ID: c.ID, UUID: c.UUID})
	return restarted && (c.Logged != 0 && c.Logged < known.Logged || c.Saved != 0 && c.Saved < known.Forked)
}

// progressOf returns a store's row as this edit has left it.
func (e *edit) progressOf(store clustermap.Member) storeProgress {
	return cmp.Or(e.progress, e.old.progress).of(store)
}

// noteFork follows the boot of an older disk.
func (e *edit) noteFork(store clustermap.Member) {
	row := e.progressOf(store)
	row.Forked = e.osdMap().Epoch
	e.setProgress(row)
}

// needLostDisk follows the boot of an older disk. If the members of a PG could take writes by themselves and are
// all older, only the disk that the image has replaced had everything. It becomes a needed member that is gone.
func (e *edit) needLostDisk(pg wire.PGID, booted clustermap.Member) {
	m := e.osdMap()
	cfg := m.PGs[pg]
	if !cfg.Has(booted) || !m.AllOlder(cfg) || formerHasAll(m, pg) || cfg.NeedsFormer() {
		return
	}
	lost := clustermap.Former{Member: clustermap.Member{ID: booted.ID}, Since: cfg.Interval, Needed: true}
	cfg.Former = append(slices.Clone(cfg.Former[max(len(cfg.Former)+1-clustermap.MaxFormer, 0):]), lost)
	m.SetPG(pg, cfg)
}

// osdProgress is what one life of an OSD has reported.
type osdProgress struct {
	_msgpack struct{} `msgpack:",as_array"`
	Instance wire.Instance
	ID       wire.OSDID
	Logged   uint64
	// Compared ends the mark of an older disk.
	Compared bool
}

// recordProgress stores the positions that have changed.
type recordProgress struct {
	_msgpack struct{} `msgpack:",as_array"`
	OSDs     []osdProgress
}

func (c *recordProgress) String() string { return fmt.Sprintf("progress of %d OSDs", len(c.OSDs)) }

func (c *recordProgress) apply(e *edit) error {
	for _, p := range c.OSDs {
		o := e.old.OSD.OSDs[p.ID]
		if o.Instance != p.Instance {
			continue // it has restarted since
		}
		row := e.progressOf(clustermap.Member{ID: o.ID, UUID: o.UUID})
		row.Logged = p.Logged
		e.setProgress(row)
		if p.Compared && o.Older {
			o.Older = false
			e.osdMap().OSDs[o.ID] = o
		}
	}
	return nil
}

// decideProgress proposes nothing while no OSD writes.
func (l *Leader) decideProgress() {
	if l.now < l.nextProgress || !l.state.keepsFormer() {
		return
	}
	m, c := l.state.OSD, &recordProgress{}
	for _, id := range m.OSDIDs() {
		o, life := m.OSDs[id], l.osds[id]
		if life == nil || life.loggedBy != o.Instance {
			continue
		}
		compared := o.Older && l.hasComparedAll(member(m, id))
		if compared || life.logged != l.state.progress.of(member(m, id)).Logged {
			c.OSDs = append(c.OSDs, osdProgress{Instance: o.Instance, ID: id, Logged: life.logged, Compared: compared})
		}
	}
	if len(c.OSDs) > 0 {
		l.decideOnce("progress", c)
	}
	l.nextProgress = l.now + max(minProgressWait, int64(len(c.OSDs))*progressWaitPerOSD)
}

// recordProgressBefore commits the last report of an OSD's former life, if the boot of the next falls short of it.
func (l *Leader) recordProgressBefore(boot *wire.OSDBoot) {
	if life := l.life(boot.ID); life.loggedBy != boot.Instance && boot.Logged < life.logged {
		last := osdProgress{Instance: life.loggedBy, ID: boot.ID, Logged: life.logged}
		l.propose(&recordProgress{OSDs: []osdProgress{last}}, request{})
	}
}

// hasComparedAll reports whether every PG of a member is active. Each has then met another copy, or marked its
// former members as needed. Where it is a former member itself, its copy must not answer for others.
func (l *Leader) hasComparedAll(mb clustermap.Member) bool {
	m := l.state.OSD
	isFormer := func(f clustermap.Former) bool { return f.Member == mb }
	for pg, cfg := range m.PGs {
		stat := l.pgStats[pg]
		isInactive := stat.Interval != cfg.Interval || stat.State == "reconciling" || cfg.NeedsFormer()
		if cfg.Has(mb) && isInactive || slices.ContainsFunc(cfg.Former, isFormer) {
			return false
		}
	}
	return true
}
