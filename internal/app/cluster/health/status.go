package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Status is what `capstan status` shows: the monitors' view.
type Status struct {
	Cluster  string       `json:"cluster"`
	Health   string       `json:"health"` // ok, or what is wrong
	Warnings []Warning    `json:"warnings"`
	OSDEpoch wire.Epoch   `json:"osd_epoch"`
	FSEpoch  wire.Epoch   `json:"fs_epoch"`
	Mons     []MonStatus  `json:"mons"`
	OSDs     []OSDStatus  `json:"osds"`
	Ranks    []RankStatus `json:"ranks"`
	Standbys []string     `json:"standbys"` // metadata daemons that wait for a rank
	PGs      PGStatus     `json:"pgs"`
	Fenced   int          `json:"fenced"` // instances in the blocklist

	Recovery *Recovery `json:"recovery,omitempty"` // nil if no PG is recovering
	Growing  []Growing `json:"growing,omitempty"`
	Gone     uint64    `json:"gone,omitempty"` // copies of objects of removed pools that OSDs have yet to delete
	Here     []string  `json:"here"`           // local mountpoints, filled in by the caller

	Coding []mon.PoolCoding `json:"coding,omitempty"`

	maps     adminc.Maps
	badLinks []string // IP addresses that are quarantined for their network
	damaged  []Damage
	ofMaps   []Warning // those of Warnings that the maps alone show
	launcher advice.Launcher

	unfinalized bool
	uncompared  int // PGs whose primary may have an older copy than an OSD that is down
}

// Growing is a pool whose PGs are split in steps.
type Growing struct {
	Pool   string `json:"pool"`
	PGNum  uint32 `json:"pg_num"`
	Target uint32 `json:"pg_num_target"`
}

// OSDStatus is one OSD.
type OSDStatus struct {
	Name  string `json:"name"`
	Up    bool   `json:"up"`
	In    bool   `json:"in"`
	Addr  string `json:"addr"`
	Total uint64 `json:"total"`
	Used  uint64 `json:"used"`
	Host  string `json:"host,omitempty"`
}

// RankStatus is one rank.
type RankStatus struct {
	Rank  int    `json:"rank"`
	Name  string `json:"name"`
	State string `json:"state"`
	Addr  string `json:"addr"`

	Failover *Failover `json:"failover,omitempty"`
}

// PGStatus counts placement groups. A clean PG has all its replicas in sync. A stuck one has no
// primary, is below min_size or is closed. Filling counts PGs in any state that are copying data to an OSD.
type PGStatus struct {
	Total   int `json:"total"`
	Clean   int `json:"clean"`
	Stuck   int `json:"stuck"`
	Filling int `json:"filling"`
}

// FetchStatus asks the monitors.
func FetchStatus(ctx context.Context, e *connect.Env) (*Status, error) {
	s, err := fetchStatus(ctx, e)
	if err != nil || s.PGs.Filling == 0 {
		return s, err
	}
	if err := addRecovery(ctx, e, s); err != nil {
		return nil, err
	}
	return s, nil
}

// fetchStatus leaves out the progress of recovery, which takes seconds to measure.
func fetchStatus(ctx context.Context, e *connect.Env) (*Status, error) {
	m, err := e.DialMonitorsAs(ctx, connect.NewInstance(wire.KindTool, 0))
	if err != nil {
		return nil, err
	}
	defer m.Close()
	var notes map[wire.OSDID]mon.OSDNote
	if id := auth.IdentityOf(e.Net); id == nil || id.Role != wire.RoleClient {
		if notes, err = fetchNotes(ctx, m); err != nil {
			return nil, err
		}
	}
	s := statusOf(m.OSDMap(), m.FSMap(), notes, advice.LauncherOf(e.Conf))
	s.addSeededBugs(e.SeededBugs())
	dump, err := connect.MonCommand(ctx, m, "pg", "dump")
	if err != nil {
		return nil, err
	}
	if err := s.addDamaged(dump); err != nil {
		return nil, err
	}
	if err := s.fetchCoding(ctx, m, dump); err != nil {
		return nil, err
	}
	if dump, err = connect.MonCommand(ctx, m, "osd", "df"); err != nil {
		return nil, err
	}
	if err := s.addUsage(dump); err != nil {
		return nil, err
	}
	if err := s.fetchSick(ctx, m); err != nil {
		return nil, err
	}
	if err := s.fetchOverload(ctx, m); err != nil {
		return nil, err
	}
	s.maps.Mons = m.MonMap().Mons
	s.addMons(askMons(ctx, e, m.MonMap()))
	s.adviseOnDisks()
	for _, w := range setupWarnings(m.OSDMap(), m.FSMap(), m.MonMap(), e.Conf.Secure()) {
		s.warn(w)
	}
	if err := s.addMaintenance(ctx, e, m); err != nil {
		return nil, err
	}
	if err := s.fetchUpgrade(ctx, e, m); err != nil {
		return nil, err
	}
	if err := s.addCA(ctx, e, m); err != nil {
		return nil, err
	}
	s.guardReadmitted()
	sortWarnings(s.Warnings)
	return s, nil
}

// addDamaged warns of objects that have no good copy.
func (s *Status) addDamaged(dump json.RawMessage) error {
	var rows []struct {
		PG         string
		Broken     uint64
		Names      []string `json:"broken_names"`
		MarkedLost uint64   `json:"marked_lost"`
		Salvaged   bool
		Primary    int
		standing
	}
	if err := json.Unmarshal(dump, &rows); err != nil {
		return err
	}
	configs := map[string]clustermap.PGConfig{}
	for pg, cfg := range s.maps.OSD.PGs {
		configs[pg.String()] = cfg
	}
	var marked uint64
	for _, r := range rows {
		marked += r.MarkedLost
		if r.Salvaged {
			do := fmt.Sprintf("start every OSD that may have a whole copy, which `capstan pg copies %s` lists; otherwise `capstan pg revive all osd.%d --yes` goes on with the rest", r.PG, r.Primary)
			s.warnFirst(warn("PG_LOST", "pg "+r.PG, do, "pg %s: the store of its last member, osd.%d, has lost a part of it", r.PG, r.Primary))
		}
		s.addStanding(r.PG, configs[r.PG], r.standing)
		if r.Broken == 0 {
			continue
		}
		w := warn("OBJECT_DAMAGED", "pg "+r.PG, fmt.Sprintf("`capstan damage ls` names the files; start an OSD that may have a good copy; else rewrite the damaged part or remove the file, then `capstan pg deep-scrub %s`", r.PG),
			"pg %s: no good copy of %d objects: %s", r.PG, r.Broken, strings.Join(r.Names, ", "))
		s.warnFirst(w)
		for _, name := range r.Names {
			s.damaged = append(s.damaged, Damage{PG: r.PG, Object: name})
		}
	}
	if marked > 0 {
		s.warnFirst(warn("DATA_LOST", "cluster", "", "%d objects have data that was lost with their PG or their shards", marked))
	}
	return nil
}

// addUsage takes the OSDs' latest figures from the answer to "osd df": the map follows them only in
// steps of half a percent. It also sums up what is left of removed pools on OSDs that are up.
func (s *Status) addUsage(df json.RawMessage) error {
	var rows []struct {
		ID                int
		Up                bool
		Total, Used, Gone uint64
	}
	if err := json.Unmarshal(df, &rows); err != nil {
		return err
	}
	byName := map[string]*OSDStatus{}
	for i := range s.OSDs {
		byName[s.OSDs[i].Name] = &s.OSDs[i]
	}
	for _, r := range rows {
		if o := byName[fmt.Sprintf("osd.%d", r.ID)]; o != nil {
			o.Total, o.Used = r.Total, r.Used
		}
		if r.Up {
			s.Gone += r.Gone
		}
	}
	return nil
}

// StatusOf is the part of the status that the maps alone show.
func StatusOf(om *clustermap.OSDMap, fm *clustermap.FSMap) *Status {
	return statusOf(om, fm, nil, advice.Launcher{})
}

func statusOf(om *clustermap.OSDMap, fm *clustermap.FSMap, notes map[wire.OSDID]mon.OSDNote, launcher advice.Launcher) *Status {
	s := &Status{Cluster: om.Cluster.String(), OSDEpoch: om.Epoch, FSEpoch: fm.Epoch, Fenced: len(om.Blocklist), launcher: launcher,
		Here: []string{}, Mons: []MonStatus{}, OSDs: []OSDStatus{}, Ranks: []RankStatus{}, Standbys: []string{}}
	s.maps = adminc.Maps{OSD: om, FS: fm}
	hosts := mon.HostsOf(om)
	for _, id := range om.OSDIDs() {
		o := om.OSDs[id]
		s.OSDs = append(s.OSDs, OSDStatus{Name: fmt.Sprintf("osd.%d", o.ID), Up: o.Up, In: o.In, Addr: o.Addr, Total: o.Total, Used: o.Used, Host: hosts[id]})
	}
	for r, info := range fm.Ranks {
		if !fm.Wanted(r) {
			continue
		}
		name := ""
		if info.Daemon.Name != "" {
			name = "mds." + strings.TrimPrefix(info.Daemon.Name, "mds.")
		}
		s.Ranks = append(s.Ranks, RankStatus{Rank: int(r), Name: name, State: info.State.String(), Addr: info.Daemon.Addr})
	}
	sort.Slice(s.Ranks, func(i, j int) bool { return s.Ranks[i].Rank < s.Ranks[j].Rank })
	for _, d := range fm.Standbys {
		s.Standbys = append(s.Standbys, "mds."+strings.TrimPrefix(d.Name, "mds."))
	}
	sort.Strings(s.Standbys)
	for _, p := range om.Pools {
		if p.Grows() {
			s.Growing = append(s.Growing, Growing{p.Name, p.PGNum, p.PGTarget})
		}
	}
	sort.Slice(s.Growing, func(i, j int) bool { return s.Growing[i].Pool < s.Growing[j].Pool })
	s.PGs = CountPGs(om)
	s.Warnings = warnings(om, fm, s.PGs, notes, launcher)
	s.ofMaps, s.Health = slices.Clone(s.Warnings), "ok"
	if len(s.Warnings) > 0 {
		var wrong []string
		for _, w := range s.Warnings {
			wrong = append(wrong, w.What)
		}
		s.Health = strings.Join(wrong, ", ")
	}
	return s
}

// CountPGs counts the PGs of a map by state.
func CountPGs(om *clustermap.OSDMap) (n PGStatus) {
	for id, pg := range om.PGs {
		pool := om.Pools[id.Pool]
		n.Total++
		if len(pg.Learners) > 0 {
			n.Filling++
		}
		up := 0
		for _, m := range pg.InSync {
			if om.OSDs[m.ID].Up {
				up++
			}
		}
		if pg.Primary == wire.NoOSD || up < pool.MinSize || om.Closed(id) {
			n.Stuck++
		} else if len(pg.InSync) >= pool.Size && !slices.ContainsFunc(pg.InSync, func(m clustermap.Member) bool { return !om.OSDs[m.ID].Up }) {
			n.Clean++
		}
	}
	return n
}

func (s *Status) addSeededBugs(bugs wrong.Set) {
	if bugs == 0 {
		return
	}
	w := warn("WRONG", "cluster", "", "seeded bugs are on: %v", bugs)
	s.warnFirst(w)
}

// warnFirst puts a warning before all others.
func (s *Status) warnFirst(w Warning) {
	s.Warnings = append([]Warning{w}, s.Warnings...)
	if s.Health == "ok" {
		s.Health = w.What
	} else {
		s.Health = w.What + ", " + s.Health
	}
}
