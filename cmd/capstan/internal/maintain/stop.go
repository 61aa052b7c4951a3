package maintain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/tolerance"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Verdict says whether the file system keeps working while some servers are stopped.
type Verdict struct {
	Servers []string `json:"servers"`
	Safe    bool     `json:"safe"`
	Reasons []Reason `json:"reasons"` // why not
}

// Reason is one thing that a stop would break.
type Reason struct {
	Check string `json:"check"` // quorum, pgs or ranks
	Text  string `json:"text"`
	// Lasting says that it would also hold with all daemons up and all data in place, so waiting is useless.
	Lasting bool `json:"lasting,omitempty"`
}

// Hopeless reports whether the stop cannot become safe unless the cluster is changed.
func (v Verdict) Hopeless() bool {
	return slices.ContainsFunc(v.Reasons, func(r Reason) bool { return r.Lasting })
}

// Why gives the reasons in one line.
func (v Verdict) Why() string { return reasonsText(v.Reasons) }

func reasonsText(reasons []Reason) string {
	var texts []string
	for _, r := range reasons {
		texts = append(texts, r.Text)
	}
	return strings.Join(texts, "; ")
}

// OKToStop judges a stop of the servers. If that is not safe, it looks again until the deadline,
// unless that is hopeless.
func (c *Cluster) OKToStop(ctx context.Context, servers []string, deadline time.Time) (verdict Verdict, err error) {
	var failure error // of the last look
	err = c.await(ctx, func() (string, error) {
		verdict, failure = c.judge(ctx, servers)
		if !time.Now().Before(deadline) || verdict.Hopeless() {
			return "", nil
		}
		return reasonsText(verdict.Reasons), failure
	})
	if err == nil {
		err = failure
	}
	return verdict, err
}

func (c *Cluster) judge(ctx context.Context, servers []string) (Verdict, error) {
	s, err := c.Survey(ctx)
	if err != nil {
		return Verdict{}, err
	}
	return c.JudgeOn(s, servers...)
}

func (v view) quorumReasons(q quorum) []Reason {
	left, elsewhere := 0, 0
	var absent []string
	for _, name := range q.voters {
		if !v.has(name) {
			elsewhere++
		}
		if !slices.Contains(q.present, name) {
			absent = append(absent, fmt.Sprintf("mon.%s is not in the quorum", name))
		} else if !v.has(name) {
			left++
		}
	}
	if needed := len(q.voters)/2 + 1; left < needed {
		text := fmt.Sprintf("the monitors would lose their quorum: %d of %d would be left, and %d are needed%s",
			left, len(q.voters), needed, inParentheses(absent))
		// Monitors that have just joined may still become voters.
		joining := len(v.mon.Mons) > len(q.voters)
		return []Reason{{Check: "quorum", Text: text, Lasting: elsewhere < needed && !joining}}
	}
	return nil
}

// pgReasons looks only at the PGs that the stop would change. Trouble elsewhere must not keep a
// server from being stopped for its repair.
func (v view) pgReasons() []Reason { return v.reasonsAmong(v.osd.PGIDs()) }

// reasonsAmong is pgReasons, given a sorted list that has at least the PGs of the stopping OSDs.
func (v view) reasonsAmong(pgs []wire.PGID) (reasons []Reason) {
	m, stopping := v.osd, map[wire.OSDID]bool{}
	for _, id := range v.osds() {
		if m.OSDs[id].Up {
			stopping[id] = true
		}
	}
	stops := func(mb clustermap.Member) bool { return stopping[mb.ID] && m.IsUp(mb) }
	blocked, example, touched := map[uint32]int{}, map[uint32]wire.PGID{}, false
	lasting := map[uint32]bool{}
	after := tolerance.After(m, nil, tolerance.Loss{OSDs: v.osds()})
	for _, pg := range pgs {
		cfg := m.PGs[pg]
		if !slices.ContainsFunc(cfg.InSync, stops) && !slices.ContainsFunc(cfg.Learners, stops) {
			continue
		}
		touched = true
		if !after.Writable(pg) {
			if blocked[pg.Pool]++; blocked[pg.Pool] == 1 {
				example[pg.Pool] = pg
			}
			lasting[pg.Pool] = lasting[pg.Pool] || v.placedToFail(pg, stopping)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(blocked)) {
		pool := m.Pools[id]
		text := fmt.Sprintf("%d PGs of pool %s would have fewer than %d replicas in sync, such as %v%s",
			blocked[id], pool.Name, pool.MinSize, example[id], inParentheses(v.missingReplicas(example[id])))
		reasons = append(reasons, Reason{Check: "pgs", Text: text, Lasting: lasting[id]})
	}
	cluster := mon.State{OSD: m, Servers: &mon.ServerTable{}}
	if reasons == nil && touched && cluster.BlocksWritesWithout(slices.Collect(maps.Keys(stopping))) {
		reasons = append(reasons, Reason{Check: "pgs", Lasting: v.allOSDsServe(),
			Text: "more than a third of the OSDs would be down, on several servers, and writes would wait for them"})
	}
	return reasons
}

func (v view) allOSDsServe() bool {
	for _, o := range v.osd.OSDs {
		if !o.Up || !o.In {
			return false
		}
	}
	return true
}

// placedToFail reports whether too few replicas of a PG are even meant to be on other OSDs. An OSD that is
// down or out may still change that.
func (v view) placedToFail(pg wire.PGID, stopping map[wire.OSDID]bool) bool {
	elsewhere := slices.DeleteFunc(slices.Clone(v.osd.Wanted(pg)), func(id wire.OSDID) bool { return stopping[id] })
	return len(elsewhere) < v.osd.Pools[pg.Pool].MinSize && v.allOSDsServe()
}

// missingReplicas says which replicas a PG lacks already.
func (v view) missingReplicas(pg wire.PGID) (causes []string) {
	cfg := v.osd.PGs[pg]
	for _, id := range v.osd.Wanted(pg) {
		switch o := v.osd.OSDs[id]; {
		case !o.Up:
			causes = append(causes, fmt.Sprintf("osd.%d is down", id))
		case !cfg.Has(clustermap.Member{ID: id, UUID: o.UUID}):
			causes = append(causes, fmt.Sprintf("osd.%d is still being filled", id))
		}
	}
	return causes
}

func inParentheses(causes []string) string {
	if causes == nil {
		return ""
	}
	return " (" + strings.Join(causes, ", ") + ")"
}

// rankReasons says why standbys could not take over the servers' ranks.
func (c *Cluster) rankReasons(ctx context.Context, v view) ([]Reason, error) {
	sick, err := connect.ParseSuspects(connect.MonCommand(ctx, c.mons, "suspects"))
	if err != nil {
		return nil, err
	}
	return v.rankReasons(sick), nil
}

func (v view) rankReasons(sick []triage.Finding) (reasons []Reason) {
	held, vacant := 0, 0
	for _, r := range slices.Sorted(maps.Keys(v.fs.Ranks)) {
		switch in := v.fs.Ranks[r]; {
		case !v.fs.Wanted(r) || in.State == clustermap.RankDamaged:
		case in.Daemon.Name == "":
			vacant++
		case v.hosts(in.Daemon):
			held++
			if in.State != clustermap.RankActive {
				reasons = append(reasons, Reason{Check: "ranks",
					Text: fmt.Sprintf("rank %d on mds.%s is not active yet, but in the state %v", r, in.Daemon.Name, in.State)})
			}
		}
	}
	var unfit []string
	var fit []clustermap.DaemonInfo
	for _, d := range v.fs.Standbys {
		isSick := slices.ContainsFunc(sick, func(f triage.Finding) bool { return slices.Contains(f.MDSAddrs, d.Addr) })
		if !isSick {
			fit = append(fit, d)
		} else if !v.hosts(d) {
			unfit = append(unfit, fmt.Sprintf("mds.%s has a fault that `capstan health` names", d.Name))
		}
	}
	standbys := tolerance.After(v.osd, fit, tolerance.Loss{MDS: v.hosts}).Daemons
	slices.Sort(unfit)
	if held > 0 && standbys < held+vacant {
		reasons = append(reasons, Reason{Check: "ranks", Lasting: vacant == 0 && unfit == nil && v.allMDSsRun(),
			Text: fmt.Sprintf("%d ranks would need a standby MDS, and the other servers have %d%s",
				held+vacant, standbys, inParentheses(unfit))})
	}
	return reasons
}

// allMDSsRun reports whether no further MDS is to be expected on the other servers. A server may run
// several, so each must have as many as the server with the most.
func (v view) allMDSsRun() bool {
	running, most := map[string]int{}, 1
	count := func(d clustermap.DaemonInfo) {
		if server, _ := mon.SplitMDSName(d.Name); server != "" {
			running[server]++
			most = max(most, running[server])
		}
	}
	for _, rank := range v.fs.Ranks {
		count(rank.Daemon)
	}
	for _, d := range v.fs.Standbys {
		count(d)
	}
	return !slices.ContainsFunc(v.others, func(s mon.ServerRow) bool { return running[s.Name] < most })
}
