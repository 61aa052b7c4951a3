package env

import "github.com/capstan-fs/capstan/wire"

// AwaitedOSD names an OSD that may have newer metadata than the rank has read (docs/internals/replication.md).
// The rank must then spare the objects that only the newer metadata knows.
func (e *Env) AwaitedOSD() (wire.OSDID, bool) { return e.awaited, e.anyAwaited }

// FindAwaitedOSD follows each change of the OSDMap.
func (e *Env) FindAwaitedOSD(metaPool uint32) {
	e.anyAwaited = false
	if e.OSDMap == nil {
		return
	}
	for num := range e.OSDMap.Pools[metaPool].PGNum {
		if former := e.OSDMap.Awaited(e.OSDMap.PGs[wire.PGID{Pool: metaPool, Num: num}]); len(former) > 0 {
			e.awaited = former[0].Member.ID
			e.anyAwaited = true
			return
		}
	}
}
