package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/wire"
)

// maxNamed is how many PGs or clients one line names, and how many groups of PGs get a line.
const maxNamed = 8

// unavailable lists what cannot serve or could not be asked, whether or not a request waits for it.
// Clients on other hosts are not asked, so this is often the only trace of their waits.
func (s *snapshot) unavailable() []*Link {
	return slices.Concat(s.unavailableMonitors(), s.unavailableRanks(), s.stuckPGs(), s.unavailableOSDs(), s.unavailableClients())
}

func (s *snapshot) unavailableMonitors() (out []*Link) {
	if s.monErr != nil && s.admin.Net != nil {
		return s.monitors()
	}
	for _, name := range slices.Sorted(maps.Keys(s.mons)) {
		_, inCluster := s.addrs[name]
		if m := s.mons[name]; (inCluster || s.monErr != nil) && (m.err != nil || m.Leader == "") {
			out = append(out, s.monitor(name))
		}
	}
	return out
}

func (s *snapshot) unavailableRanks() (out []*Link) {
	if s.fm == nil { // the daemons of this host may still have answered
		for _, r := range s.ranks {
			out = append(out, s.rankStalled(r.Rank)...)
		}
		return out
	}
	for _, n := range slices.Sorted(maps.Keys(s.fm.Ranks)) {
		state := s.fm.Ranks[n].State
		switch {
		case !s.fm.Wanted(n), s.admin.ClientKey && serves(state.String()) && s.silent[s.holder(int32(n))] == nil:
		case s.rank(int32(n)) == nil || !serves(state.String()):
			out = append(out, s.rankState(int32(n))...)
		default:
			out = append(out, s.rankStalled(int32(n))...)
		}
	}
	var standbys []string
	for _, d := range s.fm.Standbys {
		standbys = append(standbys, "mds."+d.Name)
	}
	slices.Sort(standbys)
	for _, name := range slices.Compact(standbys) {
		if s.silent[name] != nil {
			out = append(out, s.daemon(name))
		}
	}
	return out
}

// stuckPGs has a link for each set of OSDs that some PGs wait for, the largest group first.
func (s *snapshot) stuckPGs() (out []*Link) {
	if s.om == nil {
		return nil
	}
	type cause struct{ problem, osds string }
	groups := map[cause][]wire.PGID{}
	for pg, cfg := range s.om.PGs {
		if problem := s.pgProblem(pg, cfg); problem != "" {
			c := cause{problem, fmt.Sprint(s.missingOSDs(pg))}
			groups[c] = append(groups[c], pg)
		}
	}
	for _, pgs := range groups {
		slices.SortFunc(pgs, clustermap.ComparePG)
	}
	others := 0
	for _, c := range slices.SortedFunc(maps.Keys(groups), func(a, b cause) int {
		return cmp.Or(cmp.Compare(len(groups[b]), len(groups[a])), clustermap.ComparePG(groups[a][0], groups[b][0]))
	}) {
		pgs := groups[c]
		if len(out) == maxNamed {
			others += len(pgs)
			continue
		}
		l := &Link{At: "pg " + nameSome(pgs, wire.PGID.String), What: c.problem, Do: "`capstan pg query " + pgs[0].String() + "` says more"}
		if missing := s.missingOSDs(pgs[0]); missing != nil { // each has a link of its own
			l.What += "; waiting for " + nameSome(missing, func(id wire.OSDID) string { return s.at(osdName(id)) })
		}
		out = append(out, l)
	}
	if others > 0 {
		out = append(out, &Link{At: fmt.Sprintf("%d more PGs", others), What: "wait for other OSDs", Do: "`capstan pg ls` lists all"})
	}
	for _, id := range slices.Sorted(maps.Keys(s.om.Pools)) {
		if _, made := s.om.PGs[wire.PGID{Pool: id}]; !made {
			out = append(out, &Link{At: "pool " + s.om.Pools[id].Name, What: "has no PGs yet, because too few OSDs are up", Do: "start or add OSDs"})
		}
	}
	return out
}

// pgProblem says why a PG serves no writes, or returns "".
func (s *snapshot) pgProblem(pg wire.PGID, cfg clustermap.PGConfig) string {
	up := 0
	for _, m := range cfg.InSync {
		if s.om.IsUp(m) {
			up++
		}
	}
	switch {
	case s.om.Lost(cfg):
		return fmt.Sprintf("lost with the store of osd.%d, so reads and writes wait", cfg.InSync[0].ID)
	case cfg.Primary == wire.NoOSD:
		return "no primary, so reads and writes wait"
	case up < s.om.Pools[pg.Pool].MinSize:
		return "fewer replicas than min_size, so writes wait"
	case up < len(cfg.InSync):
		return "a replica is down and still in sync, so writes wait"
	}
	return ""
}

// missingOSDs lists the OSDs that are down and have or should have a replica of a PG.
func (s *snapshot) missingOSDs(pg wire.PGID) []wire.OSDID {
	ids := slices.Clone(s.om.Wanted(pg))
	for _, m := range s.om.PGs[pg].InSync {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	if ids = slices.DeleteFunc(slices.Compact(ids), func(id wire.OSDID) bool { return s.om.OSDs[id].Up }); len(ids) == 0 {
		return nil
	}
	return ids
}

func (s *snapshot) unavailableOSDs() (out []*Link) {
	if s.om != nil && s.om.Full {
		out = append(out, &Link{At: s.at(advice.Fullest(s.om)), What: "is full, so all writes fail", Do: "delete files, or add OSDs; see `capstan osd df`"})
	}
	unheard := map[string][]string{} // by whom
	for _, name := range s.osdNames() {
		for _, peer := range s.osds[name].Silent {
			unheard[osdName(peer.OSD)] = append(unheard[osdName(peer.OSD)], name)
		}
	}
	for _, name := range s.osdNames() {
		if l := s.daemon(name); l != nil {
			out = append(out, l)
			continue
		}
		if dir := s.osds[name].HostFull; dir != "" {
			out = append(out, &Link{At: s.at(name), What: "cannot write, because the file system of " + dir + " is full", Do: "free space there"})
		}
		if peers := unheard[name]; peers != nil {
			out = append(out, &Link{At: s.at(name), What: "answers this host, but not " + nameSome(peers, s.at), Do: "check the network between them"})
		}
	}
	return out
}

// osdNames lists the OSDs of the map, or without one those of this host.
func (s *snapshot) osdNames() (names []string) {
	if s.om == nil {
		return s.admin.Names("osd.")
	}
	for _, id := range s.om.OSDIDs() {
		names = append(names, osdName(id))
	}
	return names
}

func (s *snapshot) unavailableClients() (out []*Link) {
	listed := map[string]bool{}
	for _, m := range s.mounts {
		if m.err != nil {
			listed[m.Client] = true
			out = append(out, s.silentMount(m))
		}
	}
	for _, x := range s.session {
		if (x.State == "stale" || x.State == "evicting") && !listed[x.Client] {
			listed[x.Client] = true
			out = append(out, &Link{At: fmt.Sprintf("client %s (pid %d)", x.Host, x.PID), What: "has not renewed its session",
				SinceMs: x.RenewSec * 1000, Do: "check that host and its network; the client is evicted if others need its files"})
		}
	}
	return out
}

func (s *snapshot) silentMount(m *mountState) *Link {
	return &Link{At: "mount " + m.Point, What: "does not answer: " + shortError(m.Point, m.err), On: s.processState(m.pid)}
}

// nameSome lists the first items, and counts the rest.
func nameSome[T any](items []T, name func(T) string) string {
	var names []string
	for _, item := range items[:min(len(items), maxNamed)] {
		names = append(names, name(item))
	}
	if more := len(items) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}
