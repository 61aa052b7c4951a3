package env

import "github.com/capstan-fs/capstan/wire"

// AwaitedOSD names an OSD that may have newer metadata than the rank has read (docs/internals/replication.md).
// The rank must then spare the objects that only the newer metadata knows.
func (e *Env) AwaitedOSD() (wire.OSDID, bool) { return e.awaitedInMeta.id, e.awaitedInMeta.found }

// AwaitedInAnyPool names an OSD that may have newer data or metadata than the running ones.
func (e *Env) AwaitedInAnyPool() (wire.OSDID, bool) { return e.awaitedInAny.id, e.awaitedInAny.found }

// lowestOSD is the lowest of some ids.
type lowestOSD struct {
	id    wire.OSDID
	found bool
}

func (l *lowestOSD) add(id wire.OSDID) {
	if !l.found || id < l.id {
		*l = lowestOSD{id: id, found: true}
	}
}

// FindAwaitedOSD follows each change of the OSDMap.
func (e *Env) FindAwaitedOSD(metaPool uint32) {
	e.awaitedInMeta, e.awaitedInAny = lowestOSD{}, lowestOSD{}
	for pg, config := range e.OSDMap.PGs {
		for _, former := range e.OSDMap.Awaited(config) {
			e.awaitedInAny.add(former.Member.ID)
			if pg.Pool == metaPool {
				e.awaitedInMeta.add(former.Member.ID)
			}
		}
	}
}
