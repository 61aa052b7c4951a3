package serverpod

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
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

func TestOnlyTheServerAtFaultIsUnready(t *testing.T) {
	for _, tc := range []struct {
		name     string
		change   func(cluster)
		running  []int // the servers that are unready though they had caught up
		starting []int // the servers that would not catch up after a restart
	}{
		{"healthy", func(cluster) {}, nil, nil},
		{"dead disk", func(c cluster) { c.fail(2, false, true) }, []int{2}, []int{2}},
		{"its data is being copied", func(c cluster) { c.fail(2, false, false) }, []int{2}, []int{0, 1, 3}},
		{"its data has been copied", func(c cluster) { c.fail(2, false, false); c.recover() }, nil, nil},
		{"restarted and behind", func(c cluster) { c.fail(1, true, true) }, nil, []int{1}},
		{"no MDS", func(c cluster) { delete(c.fs.Standbys, wire.Instance{Num: 3}) }, nil, []int{3}},
		{"a rank replays", func(c cluster) {
			c.fs.Ranks[1] = clustermap.RankInfo{State: clustermap.RankReplay}
		}, nil, []int{0, 1, 2, 3}},
	} {
		c := newCluster(t)
		tc.change(c)
		var running, starting []int
		for i := range servers {
			v := view{server: fmt.Sprint("h", i), osds: c.osds, fs: c.fs}
			if v.checkDisks() != nil {
				running = append(running, i)
			}
			if v.checkCaughtUp() != nil {
				starting = append(starting, i)
			}
		}
		if !slices.Equal(running, tc.running) || !slices.Equal(starting, tc.starting) {
			t.Errorf("%s: unready are %v, and %v after a restart; want %v and %v", tc.name, running, starting, tc.running, tc.starting)
		}
	}
}
