package mon

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// excepted is the PG that an exception is about.
func excepted(ex crush.Exception) wire.PGID { return pgAt(ex.X) }

// pgAt is the inverse of clustermap.PlaceX.
func pgAt(x uint64) wire.PGID { return wire.PGID{Pool: uint32(x >> 32), Num: uint32(x)} }

// withoutUnsafe is the map m, made of old, without the exceptions that put two replicas into one
// domain since: an OSD has moved to another host, a new one has come between. They go with the
// change that makes them so; the balancer, which takes the useless ones back, looks only at a
// cluster at rest, and PGs would have begun to move there.
//
// Older releases remove all exceptions of such a PG. With sparing, one goes if that is enough.
func withoutUnsafe(old, m *clustermap.OSDMap, sparing bool) *clustermap.OSDMap {
	if len(m.Crush.Exceptions) == 0 {
		return m
	}
	changes := m.ChangesSince(old)
	inputs := changes.Excepted
	if movesEverything(old, m, changes) {
		inputs = nil
		for _, ex := range m.Crush.Exceptions {
			inputs = append(inputs, ex.X)
		}
	}
	var off []crush.Exception
	domains := newDomainIndex(m)
	for _, x := range slices.Compact(inputs) {
		pg, all := pgAt(x), m.Crush.ExceptionsAt(x)
		at := m.Wanted(pg)
		if domains.apart(pg.Pool, at) {
			continue
		}
		if i := slices.IndexFunc(all, func(ex crush.Exception) bool {
			return sparing && domains.apart(pg.Pool, replaced(at, wire.OSDID(ex.To), wire.OSDID(ex.From))) &&
				slices.Contains(m.Chosen(pg), wire.OSDID(ex.From)) && !slices.Contains(m.Chosen(pg), wire.OSDID(ex.To))
		}); i >= 0 {
			all = all[i : i+1]
		}
		off = append(off, all...)
	}
	m.Crush = m.Crush.WithExceptions(off, nil)
	return m
}

func replaced(ids []wire.OSDID, from, to wire.OSDID) []wire.OSDID {
	ids = slices.Clone(ids)
	if i := slices.Index(ids, from); i >= 0 {
		ids[i] = to
	}
	return ids
}

// moveReplica returns the edits after which a PG's replica on from is wanted on to. All exceptions
// of the PG must be in effect. Each then still leads from a device that the rule chose to one that
// it did not, so their order does not matter.
func moveReplica(m *clustermap.OSDMap, pg wire.PGID, from, to wire.OSDID) (off, on []crush.Exception) {
	move := crush.Exception{X: clustermap.PlaceX(pg), From: int32(from), To: int32(to)}
	for _, ex := range m.Crush.ExceptionsAt(move.X) {
		if ex.To == int32(from) {
			move.From = ex.From
		}
		if ex.From == int32(to) {
			off = append(off, ex)
			if ex.To != int32(from) {
				move.To = ex.To
			}
		}
	}
	if move.From != move.To {
		on = append(on, move)
	}
	return off, on
}

// keepOn returns the exceptions that keep a PG without any on the given members. A member replaces
// the rule's choice in its own domain if there is one, so each exception is safe by itself.
func (x *domainIndex) keepOn(pg wire.PGID, members []clustermap.Member) (on []crush.Exception) {
	domains, chosen := x.of(pg.Pool), x.m.Chosen(pg)
	var others []wire.OSDID
	for _, mb := range members {
		if i := slices.Index(chosen, mb.ID); i >= 0 {
			chosen = slices.Delete(chosen, i, i+1)
		} else {
			others = append(others, mb.ID)
		}
	}
	for _, sameDomain := range []bool{true, false} {
		others = slices.DeleteFunc(others, func(to wire.OSDID) bool {
			i := slices.IndexFunc(chosen, func(from wire.OSDID) bool { return !sameDomain || domains[int32(from)] == domains[int32(to)] })
			if i >= 0 {
				on = append(on, crush.Exception{X: clustermap.PlaceX(pg), From: int32(chosen[i]), To: int32(to)})
				chosen = slices.Delete(chosen, i, i+1)
			}
			return i >= 0
		})
	}
	return on
}

// domainIndex finds the failure domains of OSDs. An exception must also keep hosts apart in a pool
// whose rule does not.
type domainIndex struct {
	m     *clustermap.OSDMap
	pools map[uint32]map[int32]int32
}

func newDomainIndex(m *clustermap.OSDMap) *domainIndex {
	return &domainIndex{m: m, pools: map[uint32]map[int32]int32{}}
}

func (x *domainIndex) of(pool uint32) map[int32]int32 {
	if x.pools[pool] == nil {
		x.pools[pool] = x.m.Crush.Domains(max(x.m.RuleOf(pool).Domain(), crush.Host))
	}
	return x.pools[pool]
}

// apart reports whether each of the OSDs is in a domain of its own.
func (x *domainIndex) apart(pool uint32, ids []wire.OSDID) bool {
	domains := x.of(pool)
	for i, id := range ids {
		domain, inside := domains[int32(id)]
		if !inside || slices.ContainsFunc(ids[:i], func(o wire.OSDID) bool { return domains[int32(o)] == domain }) {
			return false
		}
	}
	return true
}
