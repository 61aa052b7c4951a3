package coder

import (
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A PG that has gone on from an older copy may name shards that the newer copy has freed. Those can be any
// of a series, so a sample proves nothing (EC11). The map says when that last happened. Each OSD stores the
// last such rewind after which it has found every shard, and asks for all of them while the two differ.

// CheckedKey names the PG's stored value with that rewind: a version byte, the interval and the epoch.
const CheckedKey = "shards-checked"

const (
	checkedVersion = 1
	checkedBytes   = 1 + 8 + 8
)

// Load takes the PG's stored values. One that it does not understand only costs another check.
func (c *Coder) Load(kvs []wire.KV) {
	for _, kv := range kvs {
		if kv.Key == CheckedKey && len(kv.Val) == checkedBytes && kv.Val[0] == checkedVersion {
			c.checked.Interval = binary.BigEndian.Uint64(kv.Val[1:])
			c.checked.Revived = wire.Epoch(binary.BigEndian.Uint64(kv.Val[9:]))
		}
	}
}

func checkedKV(r clustermap.Rewind) wire.KV {
	val := binary.BigEndian.AppendUint64([]byte{checkedVersion}, r.Interval)
	return wire.KV{Key: CheckedKey, Val: binary.BigEndian.AppendUint64(val, uint64(r.Revived))}
}

// rewound reports whether the audits must ask for all shards.
func (c *Coder) rewound() bool { return c.audit.rewind != c.checked }

// noteRewind voids the audits so far if the map has a new rewind. The rounds under way end at their next step.
func (c *Coder) noteRewind() {
	last := c.env.Map.LastRewind(c.Set.PG)
	if last == c.audit.rewind {
		return
	}
	c.audit.rewind = last
	c.audit.auditees = nil
	for _, s := range slices.Concat(c.audit.sample.subjects, c.audit.full.subjects) {
		s.failed = true
	}
}

// endRewind stores the rewind once every holder has been audited, and no shard is missing. The damage list
// ends with this primary, so until then the next one must ask again.
func (c *Coder) endRewind() {
	if !c.rewound() || len(c.damage) > 0 {
		return
	}
	for _, g := range c.tally.groups {
		for _, s := range g.shards {
			if !c.env.Map.IsUp(s.Holder) || c.auditeeOf(s.Holder).standing != audited {
				return
			}
		}
	}
	c.checked = c.audit.rewind
	c.Log.SubmitMeta(checkedKV(c.checked))
}
