package mon

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/tolerance"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/wire"
)

// maxKnownNeeds bounds the answers that a triageView keeps.
const maxKnownNeeds = 256

// triageView implements triage.Cluster. It computes each answer once for a map, when it is asked.
type triageView struct {
	leader *Leader
	of     *clustermap.OSDMap
	places map[wire.OSDID]triage.Place
	hosts  []string
	needs  map[string]string
}

func (v *triageView) current() *clustermap.OSDMap {
	if m := v.leader.state.OSD; m != v.of || len(v.needs) > maxKnownNeeds {
		*v = triageView{leader: v.leader, of: m, needs: map[string]string{}}
	}
	return v.of
}

func (v *triageView) Ranks(host string) int { return v.leader.ranksByHost()[host] }

func (v *triageView) MonitorHosts() (hosts []string) {
	for _, in := range v.leader.state.Mon.Mons {
		hosts = append(hosts, triage.HostOf(in.Addr))
	}
	return hosts
}

func (v *triageView) Hosts() []string {
	if m := v.current(); v.hosts == nil {
		hosts := map[string]bool{}
		for _, o := range m.OSDs {
			if o.Up || o.In && !m.InstanceEnded(o.Instance) {
				hosts[triage.HostOf(o.Addr)] = true
			}
		}
		v.hosts = sortedKeys(hosts)
	}
	return v.hosts
}

func (v *triageView) PlaceOf(id wire.OSDID) triage.Place {
	if m := v.current(); v.places == nil {
		names := map[int32]string{}
		for _, b := range m.Crush.Buckets {
			names[b.ID] = b.Name
		}
		hosts := m.Crush.Domains(crush.Host)
		domains := m.Crush.Domains(narrowestDomain(m))
		v.places = map[wire.OSDID]triage.Place{}
		for osd := range m.OSDs {
			device, _ := m.Crush.Device(int32(osd))
			v.places[osd] = triage.Place{
				Class:  device.Class,
				Host:   names[hosts[int32(osd)]],
				Domain: cmp.Or(names[domains[int32(osd)]], fmt.Sprint("osd.", osd)),
			}
		}
	}
	place := v.places[id]
	place.Device = v.leader.state.noteOf(id).Device
	return place
}

func (v *triageView) Needs(osds []wire.OSDID, useless bool) string {
	v.current()
	key := fmt.Sprint(osds, useless)
	if _, known := v.needs[key]; !known {
		v.needs[key] = v.leader.state.needs(osds, useless)
	}
	return v.needs[key]
}

func (v *triageView) NearlyFull() bool { return v.current().NearFull || v.current().Full }

func (v *triageView) Rebuilt(osds []wire.OSDID) bool {
	m := v.current()
	if len(osds) == 0 || slices.ContainsFunc(osds, func(id wire.OSDID) bool { return m.OSDs[id].In }) {
		return false
	}
	for pg, cfg := range m.PGs {
		shards := v.leader.codingOf(pg)
		if len(cfg.InSync) < m.Pools[pg.Pool].Size || shards != nil && (!shards.Counted || holdsAny(shards, osds)) {
			return false
		}
		if slices.ContainsFunc(cfg.InSync, func(mb clustermap.Member) bool { return slices.Contains(osds, mb.ID) }) {
			return false
		}
	}
	return true
}

// needs says what would stop if the given OSDs were down, or stands still because they are. Useless ones
// have stopped their PGs already. Those go on only once they are dropped and replaced, as if they had died.
func (s State) needs(osds []wire.OSDID, useless bool) string {
	m := s.OSD
	after := tolerance.After(m, nil, tolerance.Loss{OSDs: osds})
	among := func(id wire.OSDID) bool { return slices.Contains(osds, id) }
	var stopped []wire.PGID
	for pg := range m.PGs {
		mayGoOn := after.Writable(pg) || useless && after.Refillable(pg)
		if !mayGoOn && concerns(m, pg, among) || lacksShards(m, after, pg, among) {
			stopped = append(stopped, pg)
		}
	}
	if len(stopped) > 0 {
		return fmt.Sprintf("pg %v needs it", slices.MinFunc(stopped, clustermap.ComparePG))
	}
	if s.BlocksWritesWithout(osds) {
		return "more than a third of the OSDs would be down"
	}
	return ""
}

// concerns reports whether a PG has or wants one of the OSDs.
func concerns(m *clustermap.OSDMap, pg wire.PGID, among func(wire.OSDID) bool) bool {
	has := slices.ContainsFunc(m.PGs[pg].InSync, func(mb clustermap.Member) bool { return among(mb.ID) })
	wanted := m.Wanted(pg)
	// An OSD that is out is wanted nowhere, but may be the only place for another replica.
	return has || slices.ContainsFunc(wanted, among) || len(wanted) < m.Pools[pg.Pool].Size
}

// lacksShards reports whether coded data of a PG cannot be read without the OSDs.
func lacksShards(m *clustermap.OSDMap, after tolerance.Remains, pg wire.PGID, among func(wire.OSDID) bool) bool {
	coding := m.Pools[pg.Pool].Coding
	if !coding.Used() {
		return false
	}
	holders := m.Holders(pg)
	left := slices.DeleteFunc(slices.Clone(holders), func(id wire.OSDID) bool { return !after.Runs(id) })
	return len(left) < coding.K && (slices.ContainsFunc(holders, among) || len(holders) < coding.K+coding.M)
}
