package shards

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (h *Holder) SeedBugs(faults env.Fault) {
	if faults.Has(env.ShardAckEarly) {
		h.ackPut = func(_, ack func()) { ack() }
	}
	if faults.Has(env.ShardsFailWhole) {
		h.badRange = func(wire.Extent) wire.Extent { return wire.Extent{Len: wire.MaxObjectBytes} }
	}
	if faults.Has(env.NoShardSweep) {
		h.maySweep = func() bool { return false }
	}
}
