package mon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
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
			v.places[osd] = triage.Place{
				Host:   names[hosts[int32(osd)]],
				Domain: cmp.Or(names[domains[int32(osd)]], fmt.Sprint("osd.", osd)),
			}
		}
	}
	place := v.places[id]
	place.Device = v.leader.state.noteOf(id).Device
	return place
}

func (v *triageView) Needs(osds []wire.OSDID) string {
	v.current()
	key := fmt.Sprint(osds)
	if _, known := v.needs[key]; !known {
		v.needs[key] = v.leader.state.needs(osds)
	}
	return v.needs[key]
}

// needs says what would stop if the given OSDs were down, or stands still because they are.
func (s State) needs(osds []wire.OSDID) string {
	m := s.OSD
	after := &clustermap.OSDMap{OSDs: maps.Clone(m.OSDs), Crush: m.Crush, Pools: m.Pools}
	for _, id := range osds {
		if o, known := after.OSDs[id]; known {
			o.Up = false
			after.OSDs[id] = o
		}
	}
	among := func(id wire.OSDID) bool { return slices.Contains(osds, id) }
	var stopped []wire.PGID
	for pg := range m.PGs {
		if lacksMembers(m, after, pg, among) || lacksShards(m, after, pg, among) {
			stopped = append(stopped, pg)
		}
	}
	if len(stopped) > 0 {
		return fmt.Sprintf("pg %v needs it", slices.MinFunc(stopped, clustermap.ComparePG))
	}
	if (State{OSD: after, Servers: s.Servers}).tooManyDown() {
		return "more than a third of the OSDs would be down"
	}
	return ""
}

// lacksMembers reports whether a PG is below min_size afterwards, and has or wants one of the OSDs.
func lacksMembers(m, after *clustermap.OSDMap, pg wire.PGID, among func(wire.OSDID) bool) bool {
	left, concerned := 0, false
	for _, mb := range m.PGs[pg].InSync {
		concerned = concerned || among(mb.ID)
		if after.IsUp(mb) {
			left++
		}
	}
	if left >= m.Pools[pg.Pool].MinSize {
		return false
	}
	wanted := m.Wanted(pg)
	// An OSD that is out is wanted nowhere, but may be the only place for another replica.
	return concerned || slices.ContainsFunc(wanted, among) || len(wanted) < m.Pools[pg.Pool].Size
}

// lacksShards reports whether coded data of a PG cannot be read without the OSDs.
func lacksShards(m, after *clustermap.OSDMap, pg wire.PGID, among func(wire.OSDID) bool) bool {
	coding := m.Pools[pg.Pool].Coding
	if !coding.Used() {
		return false
	}
	holders := m.Holders(pg)
	left := slices.DeleteFunc(slices.Clone(holders), func(id wire.OSDID) bool { return !after.OSDs[id].Up })
	return len(left) < coding.K && (slices.ContainsFunc(holders, among) || len(holders) < coding.K+coding.M)
}
