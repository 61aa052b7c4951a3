package serverpod

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// cluster has servers h0 to h3. Server hN has osd.N and a standby, except that h0 holds rank 0.
type cluster struct {
	osds *clustermap.OSDMap
	fs   *clustermap.FSMap
}

const servers = 4

func newCluster(t *testing.T) cluster {
	m := (&clustermap.OSDMap{Epoch: 1}).Clone()
	m.Crush = m.Crush.WithRoot("default")
	m.Crush = m.Crush.WithRule(crush.Replicated("r", "default", "", crush.Host))
	c := cluster{m, &clustermap.FSMap{
		Ranks:    map[wire.Rank]clustermap.RankInfo{0: {State: clustermap.RankActive, Daemon: clustermap.DaemonInfo{Name: "h0"}}},
		Standbys: map[wire.Instance]clustermap.DaemonInfo{},
	}}
	for id := range wire.OSDID(servers) {
		var err error
		host := fmt.Sprint("h", int(id))
		m.Crush, err = m.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One}, crush.Location{Root: "default", Host: host})
		if err != nil {
			t.Fatal(err)
		}
		m.OSDs[id] = clustermap.OSD{ID: id, Up: true, In: true, Reweight: crush.One}
		if id > 0 {
			c.fs.Standbys[wire.Instance{Num: uint32(id)}] = clustermap.DaemonInfo{Name: host}
		}
	}
	m.Pools[1] = clustermap.Pool{ID: 1, Size: 3, MinSize: 2, PGNum: 32, Rule: "r"}
	c.recover()
	return c
}

// recover gives each PG the replicas that it should have.
func (c cluster) recover() {
	for n := range uint32(32) {
		pg, config := wire.PGID{Pool: 1, Num: n}, clustermap.PGConfig{}
		for _, id := range c.osds.UpSet(pg) {
			config.InSync = append(config.InSync, clustermap.Member{ID: id})
		}
		c.osds.PGs[pg] = config
	}
}

// fail takes an OSD out of all PGs, and leaves it in the given state.
func (c cluster) fail(id wire.OSDID, up, in bool) {
	c.osds.OSDs[id] = clustermap.OSD{ID: id, Up: up, In: in, Reweight: crush.One}
	c.osds.Seal()
	for pg, config := range c.osds.PGs {
		config.InSync = slices.DeleteFunc(config.InSync, func(m clustermap.Member) bool { return m.ID == id })
		c.osds.PGs[pg] = config
	}
}

func (c cluster) view(withPod ...string) view {
	v := view{Survey: maintain.Survey{OSD: c.osds, FS: c.fs, Present: []string{"h0", "h1", "h2"}}, withPod: withPod, waiting: waitingPGs(c.osds)}
	for i := range servers {
		v.Servers = append(v.Servers, mon.ServerRow{Server: mon.Server{Name: fmt.Sprint("h", i)}, Monitor: i < 3})
	}
	return v
}

func TestOnlyTheServerAtFaultIsUnready(t *testing.T) {
	for _, tc := range []struct {
		name      string
		change    func(cluster)
		withPod   string
		unready   string
		evictable string // whose stop the ready ones must judge
	}{
		{"healthy", func(cluster) {}, "", "", "h0 h1 h2 h3"},
		{"dead disk", func(c cluster) { c.fail(2, false, true) }, "", "h2", "h2"},
		{"its data is being copied", func(c cluster) { c.fail(2, false, false) }, "", "h2", "h2"},
		{"its data has been copied", func(c cluster) { c.fail(2, false, false); c.recover() }, "", "", "h0 h1 h2 h3"},
		{"restarted and behind", func(c cluster) { c.fail(1, true, true) }, "", "h1", "h1"},
		{"no MDS", func(c cluster) { delete(c.fs.Standbys, wire.Instance{Num: 3}) }, "", "h3", "h3"},
		{"two dead disks", func(c cluster) { c.fail(1, false, true); c.fail(2, false, true) }, "", "h1 h2", ""},
		{"a dead server without a pod", func(c cluster) { c.fail(2, false, true) }, "h0 h1 h3", "", "h0 h1 h3"},
	} {
		c := newCluster(t)
		tc.change(c)
		v := c.view(strings.Fields(tc.withPod)...)
		var unready []string
		for _, s := range v.Servers {
			if !v.hasPod(s.Name) {
				continue
			}
			if evictable, err := v.evictable(s.Name); err != nil {
				unready = append(unready, s.Name)
			} else if got := strings.Join(evictable, " "); got != tc.evictable {
				t.Errorf("%s: %s judges %q, want %q", tc.name, s.Name, got, tc.evictable)
			}
		}
		if got := strings.Join(unready, " "); got != tc.unready {
			t.Errorf("%s: unready are %q, want %q", tc.name, got, tc.unready)
		}
	}
}

func TestAnUnsafeStopMakesUnreadyUnlessItAlwaysIs(t *testing.T) {
	v := newCluster(t).view("h0", "h1", "h3")
	verdict := func(lasting bool) maintain.Verdict {
		return maintain.Verdict{Servers: []string{"h0"}, Reasons: []maintain.Reason{{Text: "no quorum", Lasting: lasting}}}
	}
	if err := v.checkStop(verdict(true)); err != nil {
		t.Error(err)
	}
	if err := v.checkStop(verdict(false)); err == nil || !strings.Contains(err.Error(), "capstan server rm h2") {
		t.Errorf("got %v", err)
	}
}
