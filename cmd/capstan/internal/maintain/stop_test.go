package maintain

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// cluster has the servers a to e. Each has a monitor, an MDS and the OSD of its number. Rank 0 is
// on a, and a single PG is on the first three.
func cluster(t *testing.T) (view, quorum) {
	names := strings.Split("abcde", "")
	s, err := mon.Empty().Apply(&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 1, DataPGs: 1})
	v := view{fs: &clustermap.FSMap{MaxRanks: 1, Ranks: map[wire.Rank]clustermap.RankInfo{}, Standbys: map[wire.Instance]clustermap.DaemonInfo{}}}
	var members []clustermap.Member
	for i, name := range names {
		id, instance := wire.OSDID(i), wire.Instance{Kind: wire.KindOSD, Num: uint32(i), Nonce: 1}
		if err == nil {
			s, err = s.Apply(&mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: id, UUID: wire.UUID{byte(i + 1)}, Instance: instance, Host: name, Addr: name + ":1"}})
		}
		members = append(members, clustermap.Member{ID: id, UUID: wire.UUID{byte(i + 1)}})
		v.servers = append(v.servers, mon.ServerRow{Server: mon.Server{Name: name, Addr: name + ":2", Disks: []mon.Disk{{OSD: id}}}})
		if d := (clustermap.DaemonInfo{Name: name, Addr: name + ":3"}); i == 0 {
			v.fs.Ranks[0] = clustermap.RankInfo{State: clustermap.RankActive, Daemon: d}
		} else {
			v.fs.Standbys[instance] = d
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	v.osd, v.mon = s.OSD.Clone(), s.Mon
	v.osd.PGs[wire.PGID{Pool: mon.DataPool}] = clustermap.PGConfig{InSync: members[:3]}
	return v, quorum{voters: names, present: slices.Clone(names)}
}

func TestWhichStopsAreSafe(t *testing.T) {
	pg := wire.PGID{Pool: mon.DataPool}
	down := func(id wire.OSDID) func(view, *quorum) {
		return func(v view, _ *quorum) {
			o := v.osd.OSDs[id]
			o.Up = false
			v.osd.OSDs[id] = o
		}
	}
	for _, c := range []struct {
		name, stop, want string
		before           func(view, *quorum)
	}{
		{"one server", "a", "[]", nil},
		{"two without data", "de", "[]", nil},
		{"two replicas", "ab", "[pgs]", nil},
		{"too many OSDs for the monitors to drop them", "ad", "[pgs]", nil},
		{"three monitors", "cde", "[quorum pgs]", nil},
		{"all", "abcde", "[quorum pgs ranks]", nil},
		{"another replica is down", "a", "[pgs]", down(1)},
		{"its own disk is dead", "b", "[]", down(1)},
		{"another replica is being filled", "a", "[pgs]", func(v view, _ *quorum) {
			all := v.osd.PGs[pg].InSync
			v.osd.PGs[pg] = clustermap.PGConfig{InSync: all[:2], Learners: all[2:]}
		}},
		{"two monitors are away", "a", "[quorum]", func(_ view, q *quorum) { q.present = q.present[:3] }},
		{"its own monitor is away", "e", "[]", func(_ view, q *quorum) { q.present = q.present[:3] }},
		{"the only voter", "d", "[quorum]", func(_ view, q *quorum) { q.voters = []string{"d"} }},
		{"no standby", "a", "[ranks]", func(v view, _ *quorum) { clear(v.fs.Standbys) }},
		{"the standbys are on its host", "a", "[ranks]", func(v view, _ *quorum) {
			clear(v.fs.Standbys)
			v.fs.Standbys[wire.Instance{Num: 1}] = clustermap.DaemonInfo{Name: mon.MDSName("a", 2)}
			v.fs.Standbys[wire.Instance{Num: 2}] = clustermap.DaemonInfo{Name: "by-hand", Addr: "a:4"}
		}},
		{"no standby is needed", "b", "[]", func(v view, _ *quorum) { clear(v.fs.Standbys) }},
		{"its rank is recovering", "a", "[ranks]", func(v view, _ *quorum) {
			v.fs.Ranks[0] = clustermap.RankInfo{State: clustermap.RankReplay, Daemon: v.fs.Ranks[0].Daemon}
		}},
	} {
		v, q := cluster(t)
		v.servers = slices.DeleteFunc(v.servers, func(s mon.ServerRow) bool { return !strings.Contains(c.stop, s.Name) })
		if c.before != nil {
			c.before(v, &q)
		}
		var failed []string
		reasons := slices.Concat(v.quorumReasons(q), v.pgReasons(), v.rankReasons(nil))
		for _, r := range reasons {
			failed = append(failed, r.Check)
		}
		if fmt.Sprint(failed) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, reasons, c.want)
		}
	}
}

func TestASickStandbyMakesNoStopSafe(t *testing.T) {
	v, _ := cluster(t)
	v.servers, v.others = v.servers[:1], v.servers[1:]
	sick := []triage.Finding{{MDSAddrs: []string{"b:3", "c:3", "d:3"}}}
	if reasons := v.rankReasons(sick); reasons != nil {
		t.Errorf("with one healthy standby: %v", reasons)
	}
	reasons := v.rankReasons(append(sick, triage.Finding{MDSAddrs: []string{"e:3"}}))
	if len(reasons) != 1 || reasons[0].Lasting || !strings.Contains(reasons[0].Text, "mds.e has a fault") {
		t.Errorf("with only sick standbys: %v, want a reason that names them and can pass", reasons)
	}
}

func TestWaitingIsHopelessOnlyIfAWholeClusterWouldRefuseToo(t *testing.T) {
	noStandby := func(v view, _ *quorum) { clear(v.fs.Standbys) }
	for _, c := range []struct {
		name, stop string
		hopeless   bool
		before     func(view, *quorum)
	}{
		{"three of five monitors", "cde", true, nil},
		{"too many OSDs", "ad", true, nil},
		{"two monitors are away", "a", false, func(_ view, q *quorum) { q.present = q.present[:3] }},
		{"another replica is down", "a", false, func(v view, _ *quorum) {
			o := v.osd.OSDs[1]
			o.Up = false
			v.osd.OSDs[1] = o
		}},
		{"the standbys are restarting", "a", false, noStandby},
		{"every MDS has a rank", "a", true, func(v view, q *quorum) {
			noStandby(v, q)
			v.fs.MaxRanks = 5
			for i, s := range v.others {
				v.fs.Ranks[wire.Rank(i+1)] = clustermap.RankInfo{State: clustermap.RankActive, Daemon: clustermap.DaemonInfo{Name: s.Name}}
			}
		}},
	} {
		v, q := cluster(t)
		stops := func(s mon.ServerRow) bool { return strings.Contains(c.stop, s.Name) }
		v.others = slices.DeleteFunc(slices.Clone(v.servers), stops)
		v.servers = slices.DeleteFunc(v.servers, func(s mon.ServerRow) bool { return !stops(s) })
		if c.before != nil {
			c.before(v, &q)
		}
		verdict := Verdict{Reasons: slices.Concat(v.quorumReasons(q), v.pgReasons(), v.rankReasons(nil))}
		if len(verdict.Reasons) == 0 || verdict.Hopeless() != c.hopeless {
			t.Errorf("%s: the reasons are %+v", c.name, verdict.Reasons)
		}
	}
}
