package shards

import (
	"github.com/capstan-fs/capstan/wire"
)

// SalvagedKey names the value that a store sets on a hidden PG when it has salvaged it. Any shard may
// then be missing, so a sample proves nothing, and each primary must ask for all its shards once.
// The value is a version byte, followed by a bitmap of the PGs whose primaries have done that.
const SalvagedKey = "salvaged"

// SalvagedKV is that value before any PG has been audited.
func SalvagedKV() wire.KV { return wire.KV{Key: SalvagedKey, Val: []byte{1}} }

// auditedBit returns the place of a PG in that value.
func auditedBit(pg wire.PGID) (index int, mask byte) { return 1 + int(pg.Num/8), 1 << (pg.Num % 8) }

// LoadSalvaged takes the stored values of a pool's hidden PG.
func (h *Holder) LoadSalvaged(pool uint32, kvs []wire.KV) {
	for _, kv := range kvs {
		if kv.Key == SalvagedKey && len(kv.Val) > 0 {
			h.salvaged[pool] = kv.Val
		}
	}
}

// needsAudit reports whether the store was salvaged, and the PG of an object has not been audited since.
func (h *Holder) needsAudit(obj wire.ObjectID) bool {
	record := h.salvaged[obj.Pool]
	if record == nil || h.env.Map.Pools[obj.Pool].PGNum == 0 {
		return record != nil
	}
	index, mask := auditedBit(h.env.Map.PGOf(obj))
	return index >= len(record) || record[index]&mask == 0
}

// OnAudited records that a PG has rebuilt the shards that the salvage has lost.
func (h *Holder) OnAudited(m *wire.ShardsAudited) {
	pool := m.PG.Pool
	if h.salvaged[pool] == nil || m.Holder != h.env.Instance || m.PG.Num >= h.env.Map.Pools[pool].PGNum {
		return
	}
	index, mask := auditedBit(m.PG)
	record := make([]byte, max(len(h.salvaged[pool]), index+1))
	copy(record, h.salvaged[pool])
	record[index] |= mask
	h.salvaged[pool] = record
	h.submit(pool, nil, wire.KV{Key: SalvagedKey, Val: record})
}
