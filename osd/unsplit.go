package osd

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// mergeBytes is about how much undoSplits copies at a time, and so how much free space it needs.
const mergeBytes = 4 << 20

// undoSplits empties the PGs that only another history has split off into the PGs of the map m. Their
// objects from before the fork may have no other copy.
func undoSplits(st Store, m *clustermap.OSDMap, commit func([]*Txn) error) error {
	var children []wire.PGID
	for _, id := range st.PGs() {
		pgNum := m.Pools[id.Pool].PGNum
		if _, hidden := shards.PoolOf(id); hidden || pgNum == 0 {
			continue
		}
		if s, defers := st.(DeferredSplitter); defers && DividedFor(st, id) > pgNum && s.Splitting(id) {
			return fmt.Errorf("pg %v is still being split: start the OSD again", id)
		}
		if id.Num >= pgNum {
			children = append(children, id)
		}
	}
	for _, id := range children {
		parent := wire.PGID{Pool: id.Pool, Num: clustermap.SplitFrom(id.Num, m.Pools[id.Pool].PGNum)}
		if err := moveObjects(st, id, parent, commit); err != nil {
			return fmt.Errorf("merge pg %v into pg %v: %w", id, parent, err)
		}
	}
	return nil
}

// moveObjects removes each object from its PG only after its copy is durable, so a crash repeats a copy.
func moveObjects(st Store, from, to wire.PGID, commit func([]*Txn) error) error {
	for {
		objects := st.ListObjects(from, "", disownBatch)
		if len(objects) == 0 {
			return nil
		}
		var copies []*Txn
		var size uint64
		removal := &Txn{PG: from}
		for _, o := range objects {
			for part, err := range object.CopyParts(newObjectStore(st), from, o.Name, mergeBytes) {
				if err != nil {
					return fmt.Errorf("read %q: %w", o.Name, err)
				}
				if size >= mergeBytes { // a large omap
					if err := commit(copies); err != nil {
						return err
					}
					copies, size = nil, 0
				}
				copies = append(copies, &Txn{PG: to, Objs: []ObjTxn{ObjTxn(part)}})
				for _, mut := range part.Muts {
					size += uint64(mut.DataLen) + object.OmapBytes(mut.Pairs)
				}
			}
			removal.Objs = append(removal.Objs, ObjTxn{Name: o.Name, Remove: true})
			if size >= mergeBytes {
				break
			}
		}
		if err := commit(copies); err != nil {
			return err
		}
		if err := commit([]*Txn{removal}); err != nil {
			return err
		}
	}
}
