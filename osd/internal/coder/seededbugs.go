package coder

import (
	"hash/crc32"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (c *Coder) SeedBugs(faults env.Fault) {
	if faults.Has(env.RebuildOtherBytes) {
		c.rules.rebuilt = func(s *blockmap.Shard, _ []byte, n uint64) []byte {
			zeros := make([]byte, n)
			s.CRC = crc32.Checksum(zeros, castagnoli)
			return zeros
		}
	}
	if faults.Has(env.DirectWithoutParity) {
		c.rules.awaited = func(w *DirectWrite) []bool { return w.acked[:w.m.K] }
	}
	if faults.Has(env.EncodeStale) {
		c.rules.sameVersion = func(_, _ object.Stat) bool { return true }
	}
	if faults.Has(env.DeleteUncommitted) {
		c.rules.mayDelete = func(wire.Version) bool { return true }
	}
	if faults.Has(env.SweepInFlight) {
		c.rules.placing = func(string) bool { return false }
	}
	if faults.Has(env.SweepDirect) {
		c.rules.placesDirectly = func(wire.Version) bool { return false }
	}
	if faults.Has(env.NoDecoding) {
		c.rules.decodes = func(_, _ int) bool { return false }
	}
	if faults.Has(env.MoveToAnyHolder) {
		c.rules.newHolder = func([]wire.OSDID, int) wire.OSDID { return c.wanted[0] }
	}
	if faults.Has(env.NoRebuild) {
		c.rules.mayRebuild = func(_, _ int) bool { return false }
	}
	if faults.Has(env.LocateOverwritten) {
		c.rules.coded = func(m *blockmap.Map) *blockmap.Map {
			return blockmap.New(m.Generation, m.Code(), m.Size, []wire.Extent{{Len: m.Size}})
		}
	}
}
