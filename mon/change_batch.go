package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Batch applies many changes of OSDs and PGs, and evictions, in one epoch. Each is accepted or refused by
// itself. Those of OSDs come first. A PG gets at most one new interval, so invariant I7 holds from epoch to
// epoch: a proposal for a PG that the batch has changed already is stale.
type Batch struct {
	_msgpack struct{} `msgpack:",as_array"`
	Records  [][]byte // from EncodeChange
}

func (c *Batch) String() string { return fmt.Sprintf("%d changes of OSDs and PGs", len(c.Records)) }

// batchResult holds the refusal, or nil, of each change of a batch.
type batchResult struct{ errs []error }

// batchPass says when in a batch a change is applied.
type batchPass uint8

const (
	notBatched batchPass = iota
	osdPass
	pgPass
	clientPass
)

// passOf lists the changes that a batch may hold. They work in place on the draft of the next map,
// so each must read an entry before it writes it, and leave nothing behind when it is refused.
func passOf(s State, c Change) batchPass {
	switch c := c.(type) {
	case *OSDBoot, *OSDDown, *OSDPlace, *Usage:
		return osdPass
	case *Block:
		switch _, _, holds := s.FS.Holder(c.Instance); {
		case holds:
		case c.Instance.Kind == wire.KindOSD:
			return osdPass
		case c.Instance.Kind == wire.KindClient && s.keepsFormer(): // a monitor before level 7 would refuse the batch
			return clientPass
		}
	case *PGCAS, *PGDrop:
		return pgPass
	}
	return notBatched
}

func (c *Batch) apply(e *edit) error {
	changes := make([]Change, len(c.Records))
	for i, record := range c.Records {
		var err error
		if changes[i], err = DecodeChange(record); err != nil {
			return refuse(EINVAL, "%v", err)
		}
		if passOf(e.old, changes[i]) == notBatched {
			return refuse(EINVAL, "%v cannot be part of a batch", changes[i])
		}
	}
	inPlace := &edit{old: e.old, osd: e.old.OSD.Next(), base: e.old.OSD, pgsOn: pgsOfChanges(e.old.OSD, changes)}
	inPlace.old.OSD = inPlace.osd
	e.batch = &batchResult{errs: make([]error, len(changes))}
	for _, pass := range []batchPass{osdPass, pgPass, clientPass} {
		for i, change := range changes {
			if passOf(e.old, change) != pass {
				continue
			}
			e.batch.errs[i] = change.apply(inPlace)
			if pass == osdPass {
				inPlace.osd.Seal() // the placement may have changed
			}
		}
	}
	if inPlace.edited {
		e.osd = inPlace.osd
	}
	return nil
}

// pgsOfChanges finds the PGs of all OSDs that boot or go down, in one pass over the PGs.
func pgsOfChanges(m *clustermap.OSDMap, changes []Change) map[wire.OSDID][]wire.PGID {
	pgsOn := map[wire.OSDID][]wire.PGID{}
	for _, change := range changes {
		switch c := change.(type) {
		case *OSDBoot:
			pgsOn[c.ID] = nil
		case *OSDDown:
			pgsOn[c.ID] = nil
		}
	}
	if len(pgsOn) == 0 {
		return pgsOn
	}
	for pg, cfg := range m.PGs {
		for _, members := range [...][]clustermap.Member{cfg.InSync, cfg.Learners} {
			for _, mb := range members {
				if pgs, wanted := pgsOn[mb.ID]; wanted {
					pgsOn[mb.ID] = append(pgs, pg)
				}
			}
		}
	}
	for id, pgs := range pgsOn {
		slices.SortFunc(pgs, clustermap.ComparePG)
		pgsOn[id] = slices.Compact(pgs)
	}
	return pgsOn
}

// pgsOf lists the PGs of an OSD that boots or goes down. In a batch, an earlier change may have taken
// the OSD out of some of them, but cannot have added it to any.
func (e *edit) pgsOf(id wire.OSDID) []wire.PGID {
	if e.pgsOn == nil {
		return pgsOf(e.old.OSD, id)
	}
	return e.pgsOn[id]
}

// Finalize ends an upgrade of the monitors. They then use the changes of protocol level 3 by
// themselves: batches, and splits that move no data.
type Finalize struct {
	_msgpack struct{} `msgpack:",as_array"`
	// Level4 makes this a change of that level. Later ones then need no answer from each monitor,
	// which matters when a PG is given up because servers are gone.
	Level4 bool `wire:"optional,4"`
	// Level7 also has the monitors record the former members of PGs.
	Level7 bool `wire:"optional,7"`
}

func (*Finalize) String() string { return "finalize the upgrade of the monitors" }

func (c *Finalize) apply(e *edit) error {
	policy := e.editPolicy()
	policy.KeepsFormer = policy.KeepsFormer || c.Level7
	return nil
}

// finalized reports whether the log holds a change of level 3, so that every monitor reads them.
func (s State) finalized() bool { return s.Policy != nil }

// osdsUpgraded reports whether the upgrade is finalized and every OSD that is up has level 3.
func (l *Leader) osdsUpgraded() bool {
	for id, o := range l.state.OSD.OSDs {
		if life := l.osds[id]; o.Up && (life == nil || life.instance != o.Instance || life.level < wire.Level3) {
			return false
		}
	}
	return l.state.finalized()
}
