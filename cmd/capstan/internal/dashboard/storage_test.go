package dashboard

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mon"
)

func TestTroubleComesFirstAmongAThousandDisks(t *testing.T) {
	in := inventory{servers: []mon.ServerRow{{Server: mon.Server{Name: "diskless"}}},
		pools: []pool{{Name: "meta"}, {Name: "data"}}, usage: []mon.PoolUsage{{Name: "data", Stored: 7}}}
	for host := range int32(100) {
		node := crushNode{ID: -10 - host, Name: fmt.Sprint("node", host), Type: "host"}
		for id := host * 10; id < host*10+10; id++ {
			node.Children = append(node.Children, id)
			in.tree = append(in.tree, crushNode{ID: id, Device: fmt.Sprint("/dev/d", id)})
			in.disks = append(in.disks, disk{ID: id, Up: id/2 != 388, Used: uint64(id % 501), Total: 1000})
		}
		in.tree = append(in.tree, node)
	}
	in.tree = append(in.tree, crushNode{ID: -2, Name: "r1", Type: "rack", Children: []int32{-87}})
	s := storageOf(in, &health.Status{Mons: []health.MonStatus{{Name: "mon.diskless", State: health.MonSilent}},
		Ranks: []health.RankStatus{{Name: "mds.node0+2", State: "active"}, {Rank: 1, State: "failed"}}})

	if got := fmt.Sprint(*s.Servers[0], s.Servers[1].Name, s.Servers[2].Daemons); len(s.Servers) != 101 || got != "{node77 r1 [] 10 8 2735 10000}diskless[{mds.node0+2 rank 0 true}]" {
		t.Errorf("%d servers: %s", len(s.Servers), got)
	}
	if down, fullest := s.Disks[0], s.Disks[2]; down.Host != "node77" || down.Device != "/dev/d776" || fullest.ID != 500 || s.Pools[1].Stored != 7 {
		t.Errorf("disks %+v, pools %+v", s.Disks[:3], s.Pools)
	}
}
