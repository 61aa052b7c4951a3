package osd

import (
	"cmp"

	"github.com/capstan-fs/capstan/osd/internal/recovery"
	"github.com/capstan-fs/capstan/wire"
)

// Prefetch has the store read what a step with this message will ask it for. A shell calls it
// without the core's lock, so that the step does not wait for the disk.
func Prefetch(s Prefetcher, msg wire.Message) {
	switch m := msg.(type) {
	case *wire.OSDOp:
		if len(m.Object) > wire.MaxObjName || len(m.Ops) > wire.MaxObjOps {
			return // the step refuses it
		}
		if m.Shard != nil {
			return // it is read outside the core
		}
		s.Prefetch(m.PG, m.Object, m.Ops)
		if m.Keep != nil {
			s.Prefetch(m.PG, wire.LayerName(m.Keep.ID, m.Object), nil)
		}
		if len(m.Ops) > 0 && m.Ops[0].Kind == wire.ObjList {
			s.PrefetchList(m.PG, m.Object, int(min(m.Ops[0].Len, uint64(m.Ops[0].Max), wire.MaxListed)))
		}
	case *wire.Repl:
		prefetchEntries(s, m.PG, m.Entries)
	case *wire.CopyObj:
		s.Prefetch(m.PG, m.Object.Name, nil)
	case *wire.ObjFetched:
		s.Prefetch(m.PG, m.Object.Name, nil)
	case *wire.ObjMend:
		s.Prefetch(m.PG, m.Object.Name, nil)
	case *wire.ReconFix:
		prefetchEntries(s, m.PG, m.Tail)
		for i := range m.Objects {
			s.Prefetch(m.PG, m.Objects[i].Name, nil)
		}
	case *wire.CopyNext:
		s.PrefetchList(m.PG, m.After, recovery.RangeNames)
	case *wire.CopyRange:
		s.PrefetchList(m.PG, m.After, recovery.OwnNames)
	case *wire.ShardQuery:
		prefetchShards(s, m)
	case *wire.PGList:
		s.PrefetchList(m.PG, m.After, min(cmp.Or(int(m.Max), listMax), listMax))
	}
}

func prefetchEntries(s Prefetcher, pg wire.PGID, entries []wire.ReplEntry) {
	for i := range entries {
		if h := new(wire.LogEntry); wire.Unmarshal(entries[i].Rec, h) == nil {
			s.Prefetch(pg, h.Object, entries[i].Muts)
		}
	}
}
