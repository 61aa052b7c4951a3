package osd

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/recovery"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// An OSD that has run under other monitors has used versions that the cluster has given to other writes.
// Nothing says which, so all its replicas become salvaged copies without versions. Their data stays until a
// whole copy replaces it. A shard never changes, so the shards stay in use, and are audited.

// disownBatch is how many objects one transaction changes.
const disownBatch = 256

// unknownVersion is that of no entry, so a comparison with any replica copies the object again.
var unknownVersion = wire.Version{N: 1}

// Disown makes a store of another history fit for the map m. No core may be using the store. Commit submits
// transactions, and returns when they are durable. After an error or a crash, Disown must be repeated.
func Disown(st Store, m *clustermap.OSDMap, commit func([]*Txn) error) error {
	var marks []*Txn
	var replicas []wire.PGID
	for _, id := range st.PGs() {
		_, hidden := shards.PoolOf(id)
		pgNum := m.Pools[id.Pool].PGNum
		splitFurther := !hidden && DividedFor(st, id) > pgNum
		switch s, defers := st.(DeferredSplitter); {
		case hidden:
			marks = append(marks, &Txn{PG: id, Meta: []wire.KV{shards.SalvagedKV()}})
		case splitFurther && defers && s.Splitting(id):
			return fmt.Errorf("pg %v is still being split: start the OSD again", id)
		case pgNum > 0 && id.Num >= pgNum && len(st.ListObjects(id, "", 1)) > 0:
			// A split has moved objects there, and those from before the fork may have no other copy.
			return fmt.Errorf("pg %v has objects, but only the other monitors have split its pool: raise the pg_num of %q to %d",
				id, m.Pools[id.Pool].Name, max(DividedFor(st, id), 2*pgNum))
		case id.Num >= pgNum: // only the other history has this PG
			marks = append(marks, &Txn{PG: id, RemovePG: true})
		default:
			mark := &Txn{PG: id, ResetLog: true, ClearMeta: pglog.DedupPrefix, Meta: []wire.KV{recovery.SalvagedKV()}}
			if splitFurther {
				mark.Meta = append(mark.Meta, pgNumKV(pgNum))
			}
			marks = append(marks, mark)
			replicas = append(replicas, id)
		}
	}
	if err := commit(marks); err != nil {
		return fmt.Errorf("mark the copies: %w", err)
	}
	for _, id := range replicas {
		if err := dropVersions(st, id, commit); err != nil {
			return fmt.Errorf("pg %v: %w", id, err)
		}
	}
	return nil
}

func dropVersions(st Store, id wire.PGID, commit func([]*Txn) error) error {
	for after := ""; ; {
		objects := st.ListObjects(id, after, disownBatch)
		if len(objects) == 0 {
			return nil
		}
		t := &Txn{PG: id}
		for _, o := range objects {
			t.Objs = append(t.Objs, ObjTxn{Name: o.Name, Version: unknownVersion})
			after = o.Name
		}
		if err := commit([]*Txn{t}); err != nil {
			return err
		}
	}
}
