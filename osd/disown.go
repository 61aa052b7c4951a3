package osd

import (
	"fmt"
	"hash/crc32"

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

// unknownVersion is that of no entry, and differs for each store and readmission. So a comparison with any
// replica copies the object again, also with another readmitted one.
func unknownVersion(store wire.UUID, epoch wire.Epoch) wire.Version {
	return wire.Version{N: uint64(crc32.ChecksumIEEE(store[:]))<<24 + uint64(epoch) + 1}
}

// Disown makes a store of another history fit for the map m. No core may be using the store. Commit submits
// transactions, and returns when they are durable. After an error or a crash, Disown must be repeated.
func Disown(st Store, m *clustermap.OSDMap, commit func([]*Txn) error) error {
	if err := undoSplits(st, m, commit); err != nil {
		return err
	}
	var marks []*Txn
	var replicas []wire.PGID
	for _, id := range st.PGs() {
		pool, hidden := shards.PoolOf(id)
		pgNum := m.Pools[id.Pool].PGNum
		switch {
		case hidden && m.Pools[pool].PGNum > 0:
			marks = append(marks, &Txn{PG: id, Meta: []wire.KV{shards.SalvagedKV()}})
		case id.Num >= pgNum: // only the other history has this pool, or this PG, which is empty now
			marks = append(marks, &Txn{PG: id, RemovePG: true})
		default:
			mark := &Txn{PG: id, ResetLog: true, ClearMeta: pglog.DedupPrefix, Meta: []wire.KV{recovery.SalvagedKV()}}
			if DividedFor(st, id) > pgNum {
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
		if err := dropVersions(st, id, unknownVersion(st.UUID(), m.Epoch), commit); err != nil {
			return fmt.Errorf("pg %v: %w", id, err)
		}
	}
	return nil
}

func dropVersions(st Store, id wire.PGID, unknown wire.Version, commit func([]*Txn) error) error {
	for after := ""; ; {
		objects := st.ListObjects(id, after, disownBatch)
		if len(objects) == 0 {
			return nil
		}
		t := &Txn{PG: id}
		for _, o := range objects {
			t.Objs = append(t.Objs, ObjTxn{Name: o.Name, Version: unknown})
			after = o.Name
		}
		if err := commit([]*Txn{t}); err != nil {
			return err
		}
	}
}
