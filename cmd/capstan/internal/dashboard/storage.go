package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/mon"
)

// storage is the hardware and the pools. What needs attention comes first, because a page shows only
// the first rows of a large cluster.
type storage struct {
	Servers []*server `json:"servers"`
	Disks   []disk    `json:"disks"`
	Pools   []pool    `json:"pools"`
}

// server is a CRUSH host, or a server without disks.
type server struct {
	Name    string   `json:"name"`
	Rack    string   `json:"rack,omitempty"`
	Daemons []daemon `json:"daemons,omitempty"` // other than OSDs
	OSDs    int      `json:"osds"`
	OSDsUp  int      `json:"osds_up"`
	Used    uint64   `json:"used"`
	Total   uint64   `json:"total"`
}

type daemon struct {
	Name string `json:"name"`
	Role string `json:"role"`
	OK   bool   `json:"ok"`
}

func (s *server) faults() (n int) {
	for _, d := range s.Daemons {
		if !d.OK {
			n++
		}
	}
	return n + s.OSDs - s.OSDsUp
}

// disk is an entry of "osd df", with more from "osd tree".
type disk struct {
	ID     int32  `json:"id"`
	Host   string `json:"host"`
	Device string `json:"device,omitempty"`
	Class  string `json:"class,omitempty"`
	Up     bool   `json:"up"`
	Out    bool   `json:"out,omitempty"`
	Used   uint64 `json:"used"`
	Total  uint64 `json:"total"`
	PGs    int    `json:"pgs"`
}

func (d disk) urgency() float64 {
	if !d.Up {
		return 2
	}
	return float64(d.Used) / float64(max(d.Total, 1))
}

// pool is an entry of "pool ls", with more from "df".
type pool struct {
	Name    string `json:"name"`
	Size    int    `json:"size"`
	PGNum   uint32 `json:"pg_num"`
	Domain  string `json:"failure_domain"`
	Stored  uint64 `json:"stored"`
	Objects uint64 `json:"objects"`
	Avail   uint64 `json:"avail"`

	Coding *mon.PoolCoding `json:"coding,omitempty"`
}

type crushNode struct {
	ID                        int32
	Name, Type, Class, Device string
	Children                  []int32
}

// inventory holds the monitors' answers.
type inventory struct {
	disks   []disk
	tree    []crushNode
	servers []mon.ServerRow
	pools   []pool
	usage   []mon.PoolUsage
}

func askInventory(ctx context.Context, e *connect.Env) (in inventory, err error) {
	m, err := e.DialMonitors(ctx)
	if err != nil {
		return in, err
	}
	defer m.Close()
	for command, into := range map[string]any{"osd df": &in.disks, "osd tree": &in.tree, "server ls": &in.servers, "pool ls": &in.pools, "df": &in.usage} {
		reply, err := connect.MonCommand(ctx, m, strings.Fields(command)...)
		if refused, ok := errors.AsType[*mon.Refused](err); ok && strings.HasPrefix(refused.Text, "unknown command") {
			continue // an older monitor
		}
		if err == nil {
			err = json.Unmarshal(reply, into)
		}
		if err != nil {
			return in, fmt.Errorf("%s: %w", command, err)
		}
	}
	return in, nil
}

func storageOf(in inventory, status *health.Status) *storage {
	nodes, parents := map[int32]crushNode{}, map[int32]crushNode{}
	for _, n := range in.tree {
		nodes[n.ID] = n
		for _, child := range n.Children {
			parents[child] = n
		}
	}
	servers := map[string]*server{}
	for _, s := range in.servers {
		servers[s.Name] = &server{Name: s.Name}
	}
	for i := range in.disks {
		d, host := &in.disks[i], parents[in.disks[i].ID]
		d.Host, d.Device, d.Class = host.Name, nodes[d.ID].Device, nodes[d.ID].Class
		s := cmp.Or(servers[d.Host], &server{Name: d.Host})
		servers[d.Host] = s
		if parents[host.ID].Type == "rack" {
			s.Rack = parents[host.ID].Name
		}
		s.OSDs, s.Used, s.Total = s.OSDs+1, s.Used+d.Used, s.Total+d.Total
		if d.Up {
			s.OSDsUp++
		}
	}
	addDaemons(servers, status)
	for i, p := range in.pools {
		if j := slices.IndexFunc(in.usage, func(u mon.PoolUsage) bool { return u.Name == p.Name }); j >= 0 {
			in.pools[i].Stored, in.pools[i].Objects, in.pools[i].Avail = in.usage[j].Stored, in.usage[j].Objects, in.usage[j].Avail
			in.pools[i].Coding = in.usage[j].Coding
		}
	}
	slices.SortStableFunc(in.disks, func(a, b disk) int { return cmp.Compare(b.urgency(), a.urgency()) })
	return &storage{Disks: in.disks, Pools: in.pools, Servers: slices.SortedFunc(maps.Values(servers), func(a, b *server) int {
		return cmp.Or(cmp.Compare(b.faults(), a.faults()), cmp.Compare(len(a.Name), len(b.Name)), strings.Compare(a.Name, b.Name)) // node9, node10
	})}
}

// addDaemons gives each server the monitor and the metadata daemons that are named after it.
func addDaemons(servers map[string]*server, status *health.Status) {
	add := func(d daemon) {
		_, name, _ := strings.Cut(d.Name, ".")
		name, _ = mon.SplitMDSName(name)
		if s := servers[name]; s != nil {
			s.Daemons = append(s.Daemons, d)
		}
	}
	for _, m := range status.Mons {
		add(daemon{m.Name, "monitor", m.State == health.MonLeads || m.State == health.MonFollows})
	}
	for _, r := range status.Ranks {
		add(daemon{r.Name, fmt.Sprint("rank ", r.Rank), r.State == "active" || r.State == "stopping"})
	}
	for _, name := range status.Standbys {
		add(daemon{name, "standby", true})
	}
}
