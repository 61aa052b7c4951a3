package object

import (
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (c *Collection) SeedBugs(faults env.Fault) {
	if faults.Has(env.HealStale) {
		c.rules.fitsVersion = func(Stat, *wire.ObjCopy) bool { return true }
	}
	if faults.Has(env.RepairByVersion) {
		c.rules.prove = func(history, history) proof { return proof{} }
	}
	if faults.Has(env.HistoryIgnored) {
		c.rules.prove = func(damaged, other history) proof {
			p := prove(damaged, other)
			p.blocks = slots{}
			p.keys = slots{}
			return p
		}
	}
	if faults.Has(env.NoSources) {
		c.rules.sourcesFor = func(*Collection, string, wire.Pieces) []source { return nil }
		c.rules.asOrigin = func(*Collection, string, wire.Pieces) wire.ObjCopy { return wire.ObjCopy{} }
	}
	if faults.Has(env.KeysTrusted) {
		c.rules.wholeForChangedKey = func(*Collection, Want) (Loaded, bool) { return Loaded{}, false }
	}
	if faults.Has(env.StaleCopy) {
		c.rules.outdated = func(Stat, bool, *Loaded) bool { return false }
	}
	if faults.Has(env.OmapForgotten) {
		c.rules.noteBadKey = func(*wire.ObjCopy, string) {}
	}
	if faults.Has(env.PartialBlockUnread) {
		c.rules.blockRest = func(_ *View, _ string, _ *blockmap.Map, off, end uint64) ([]byte, error) {
			return make([]byte, end-off), nil
		}
	}
}
