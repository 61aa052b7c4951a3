package coder

import (
	"hash/crc32"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/internal/base/frames"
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
	c.seedCompressionBugs(faults)
}

func (c *Coder) seedCompressionBugs(faults env.Fault) {
	if faults.Has(env.CorruptFrames) {
		c.rules.packed = corruptSometimes
		c.rules.received = func(stored [][]byte) [][]byte {
			stored = slices.Clone(stored)
			stored[0] = slices.Clone(stored[0])
			corruptSometimes(stored[0])
			return stored
		}
	}
	if faults.Has(env.FramesUnverified) {
		c.rules.verify = func(_ *frames.Table, _, _ []byte) error { return nil }
	}
	if faults.Has(env.FramesUnchecked) {
		c.rules.expand = func(t *frames.Table, plain, packed []byte) error {
			_ = t.Expand(plain, packed) // the bug
			return nil
		}
	}
	if faults.Has(env.CompressAtALoss) {
		c.rules.pays = func(_ erasure.Costs, _, _, _ uint64) bool { return true }
	}
	if faults.Has(env.AttemptsForgotten) {
		c.rules.tried = func(_ string, s *objectState) bool { return s.blocks.Compressed() }
	}
}

// corruptSometimes flips a byte of one input in eight. It runs outside the core, so it has no state.
func corruptSometimes(b []byte) {
	if sum := crc32.Checksum(b, castagnoli); len(b) > 0 && sum%8 == 0 {
		b[int(sum/8)%len(b)] ^= 0x55
	}
}
