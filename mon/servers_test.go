package mon

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func registration(n int, name string, disks ...string) *ServerRegister {
	s := Server{ID: fmt.Sprint(n), Name: name, Addr: fmt.Sprintf("h%d:1", n), RaftAddr: fmt.Sprintf("h%d:2", n), Started: true}
	for _, key := range disks {
		s.Disks = append(s.Disks, Disk{Key: key, OSD: wire.NoOSD})
	}
	return &ServerRegister{Server: s, Founder: n == 0, Named: n == 0}
}

func (g *stage) force(changes ...Change) {
	g.t.Helper()
	for _, c := range changes {
		decoded, err := DecodeChange(EncodeChange(c))
		if err == nil {
			g.s, err = g.s.Apply(decoded)
		}
		if err != nil {
			g.t.Fatal(err)
		}
	}
	g.step(Committed{State: g.s})
}

func (g *stage) bootOn(host string, ids ...int) {
	g.t.Helper()
	for _, id := range ids {
		b := bootOf(id, 1, 1)
		b.Host = host
		g.force(b)
	}
	g.step(Tick{})
}

func (g *stage) refuses(c Change, why string) {
	g.t.Helper()
	if _, err := g.s.Apply(c); err == nil || !strings.Contains(err.Error(), why) {
		g.t.Errorf("%v: got %v, want a refusal with %q", c, err, why)
	}
}

func founded(t *testing.T, size, minSize int) *stage {
	g := newStage(t, Empty(), true)
	g.force(&Bootstrap{Cluster: wire.UUID{1}, Size: size, MinSize: minSize, MetaPGs: 8, DataPGs: 16,
		Mons: []clustermap.MonInfo{{Name: "n", Addr: "h0:1"}}}, registration(0, "n", "x"))
	return g
}

func TestServersGetDistinctNamesAndOSDs(t *testing.T) {
	g := founded(t, 1, 1)
	for range 2 { // every request may be repeated
		g.force(registration(1, "n", "x", "y"), registration(2, "n", "x"), registration(3, "m", "x"))
	}
	check := func(want string) {
		t.Helper()
		got := ""
		for _, r := range g.l.showServers().([]ServerRow) {
			got += fmt.Sprintf("%s:%d:%v ", r.Name, r.Disks[0].OSD, r.Monitor)
		}
		if got != want {
			t.Errorf("servers are %q, want %q", got, want)
		}
	}
	check("n:0:true n-2:1:true n-3:3:true m:4:false ")
	twin := registration(1, "twin")
	twin.Server.ID = "other"
	g.refuses(twin, "has the address")
	g.refuses(registration(5, "a/b"), "not a valid name")

	g.bootOn("m", 4)
	g.refuses(&ServerRemove{Name: "m"}, "is running")
	g.force(&ServerRemove{Name: "n-2"})
	check("n:0:true n-3:3:true m:4:true ")
	g.refuses(registration(1, "n"), "was removed")
	g.force(&OSDDown{ID: 4, Instance: g.s.OSD.OSDs[4].Instance})
	g.refuses(&ServerRemove{Name: "m"}, "takes part in")

	restored, err := DecodeState(g.s.Encode())
	if err != nil || !reflect.DeepEqual(restored.Servers, g.s.Servers) {
		t.Errorf("a snapshot restores %+v (%v), want %+v", restored.Servers, err, g.s.Servers)
	}
}

func TestPoolsGrowUnlessAnAdministratorSetThem(t *testing.T) {
	g := founded(t, 1, 1)
	g.bootOn("n", 0)
	g.force(&PoolSet{Name: "meta", Size: 1}, &PoolSplit{Name: "meta", PGNum: 8})
	meta := g.s.OSD.Pools[MetaPool]
	for i, want := range []struct {
		host string
		size int
		pgs  uint32
	}{{"n", 1, 32}, {"b", 2, 32}, {"c", 3, 64}, {"d", 3, 64}} {
		g.bootOn(want.host, i+1)
		// No replica has been filled, so min_size must stay.
		if p := g.s.OSD.Pools[DataPool]; p.Size != want.size || p.PGTarget != want.pgs || p.MinSize != 1 {
			t.Errorf("with %d OSDs the pool is %+v, want %+v", i+2, p, want)
		}
	}
	if got := g.s.OSD.Pools[MetaPool]; got != meta {
		t.Errorf("the pool that was set became %+v", got)
	}
}

func TestNewLeaderDropsTheLargestServer(t *testing.T) {
	g := founded(t, 3, 2)
	g.bootOn("n", 0, 1, 2)
	g.bootOn("b", 3)
	g.bootOn("c", 4)
	for _, alive := range [][]int{{3, 4}, {3}} {
		next := newStage(t, g.s, false)
		next.pass(10*second, alive...)
		dropped := next.inSync(0)+next.inSync(1)+next.inSync(2) == 0
		if dropped != (len(alive) == 2) {
			t.Errorf("with OSDs %v alive, dropped = %v", alive, dropped)
		}
	}
}

func TestReplicasShareAHostOnlyWhileThereIsOne(t *testing.T) {
	g := newStage(t, bootstrapped(t), true)
	g.bootOn("a", 0, 1, 2)
	if n := g.inSync(0) + g.inSync(1) + g.inSync(2); n != 3*8 {
		t.Fatalf("%d replicas of 8 PGs", n)
	}
	g.bootOn("b", 3)
	g.pass(6*second, 0, 1, 2, 3)
	if rule := g.s.OSD.Pools[DataPool].Rule; rule != RuleName {
		t.Errorf("the rule is %q on two hosts", rule)
	}
}

func TestSecondStoreDoesNotDisplaceALiveOSD(t *testing.T) {
	g := running(t)
	boot := func(want uint32) {
		t.Helper()
		g.boot(0, 2, 2)
		if got := g.sent[len(g.sent)-1].Msg.(*wire.OSDBooted); got.Errno != want {
			t.Fatalf("got %+v, want errno %d", got, want)
		}
	}
	boot(EAGAIN)
	g.pass(second, 0, 1, 2)
	boot(EEXIST)
	boot(EAGAIN)
	g.pass(7*second, 1, 2)
	boot(0)
}
