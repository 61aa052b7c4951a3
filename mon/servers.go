package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of the server table.
const (
	MaxDisks   = 64   // per server
	maxServers = 1024 // and as many removed ones
)

// autoMonitors is the number of monitors up to which servers are given one.
const autoMonitors = 3

// ServerTable lists the hosts that run `capstan server`.
type ServerTable struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []Server
	Removed  []string   // IDs that may not register again
	NextOSD  wire.OSDID // lower ids have been handed out
	Grow     bool       // made by `capstan init`: pools grow with the cluster
	Pinned   []string   // "POOL/SETTING" for each value that an administrator set

	Maintenance []Maintenance `wire:"optional,3"` // never changed in place
}

// Server is one host. Its name is also that of its CRUSH host, its monitor and its MDS.
type Server struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       string   `json:"id"` // drawn by the server, so that a repeated request is recognized
	Name     string   `json:"name"`
	Key      string   `json:"key"`  // the name of its daemon key
	Addr     string   `json:"addr"` // of its monitor, should it run one
	RaftAddr string   `json:"raft_addr"`
	Started  bool     `json:"started"` // false between `join` and the first `server`
	Disks    []Disk   `json:"disks"`
}

// Disk ties an OSD id to a key that the server chose.
type Disk struct {
	_msgpack struct{}   `msgpack:",as_array"`
	Key      string     `json:"key"`
	OSD      wire.OSDID `json:"osd"` // wire.NoOSD asks for an id
}

func (s Server) monitor() clustermap.MonInfo {
	return clustermap.MonInfo{Name: s.Name, Addr: s.Addr, RaftAddr: s.RaftAddr}
}

// table returns the server table for reading.
func (s State) table() ServerTable {
	if s.Servers == nil {
		return ServerTable{}
	}
	return *s.Servers
}

func (t ServerTable) named(name string) int {
	return slices.IndexFunc(t.Servers, func(s Server) bool { return s.Name == name })
}

// serverTable returns the server table for changing.
func (e *edit) serverTable() *ServerTable {
	if e.servers == nil {
		t := e.old.table()
		t.Servers, t.Removed, t.Pinned = slices.Clone(t.Servers), slices.Clone(t.Removed), slices.Clone(t.Pinned)
		e.servers = &t
	}
	return e.servers
}

// ServerRegister adds or updates a server. It gives the server a unique name, ids for its new
// disks and, at its first start, a monitor if there are too few.
type ServerRegister struct {
	_msgpack struct{} `msgpack:",as_array"`
	Server   Server   `json:"server"`
	Founder  bool     `json:"founder"` // it created the cluster
	Named    bool     `json:"named"`   // its daemons use the name already: the founder, or after a restore
}

func (c *ServerRegister) String() string { return "register server " + c.Server.Name }

func (c *ServerRegister) apply(e *edit) error {
	s, t := c.Server, e.serverTable()
	if err := t.admits(s); err != nil {
		return err
	}
	i := slices.IndexFunc(t.Servers, func(o Server) bool { return o.ID == s.ID })
	if i < 0 {
		if len(t.Servers) == maxServers {
			return refuse(EINVAL, "a cluster has at most %d servers", maxServers)
		}
		for n := 2; t.named(s.Name) >= 0 || !c.Named && e.old.nameTaken(s.Name); n++ {
			s.Name = fmt.Sprintf("%s-%d", c.Server.Name, n)
		}
		i, t.Servers = len(t.Servers), append(t.Servers, Server{Name: s.Name})
	}
	old := t.Servers[i]
	s.Name, s.Started = old.Name, s.Started || old.Started
	s.Disks = t.numberDisks(s.Disks, old.Disks, e.old.OSD)
	t.Servers[i], t.Grow = s, t.Grow || c.Founder
	if s.Started && !old.Started {
		e.offerMonitor(s)
	}
	return nil
}

func (t ServerTable) admits(s Server) error {
	if err := CheckName(s.Name); err != nil {
		return refuse(EINVAL, "%v", err)
	}
	switch {
	case s.ID == "" || s.Addr == "" || s.RaftAddr == "":
		return refuse(EINVAL, "a server needs an id and addresses")
	case len(s.Disks) > MaxDisks:
		return refuse(EINVAL, "a server has at most %d OSDs", MaxDisks)
	case slices.Contains(t.Removed, s.ID):
		return refuse(EPERM, "server %s was removed from the cluster: join again with a new directory", s.Name)
	}
	for _, o := range t.Servers {
		if o.ID != s.ID && (o.Addr == s.Addr || o.Addr == s.RaftAddr || o.RaftAddr == s.Addr) {
			return refuse(EEXIST, "server %s has the address %s: choose another with --advertise, or run `capstan server rm %[1]s` if that server is gone", o.Name, o.Addr)
		}
	}
	return nil
}

// numberDisks gives each disk without an id the one it got before, or one never used.
func (t *ServerTable) numberDisks(disks, before []Disk, m *clustermap.OSDMap) []Disk {
	for id := range m.OSDs {
		t.NextOSD = max(t.NextOSD, id+1)
	}
	for _, d := range disks {
		t.NextOSD = max(t.NextOSD, d.OSD+1)
	}
	disks = slices.Clone(disks)
	for i, d := range disks {
		switch j := slices.IndexFunc(before, func(b Disk) bool { return b.Key == d.Key }); {
		case d.OSD != wire.NoOSD:
		case j >= 0:
			disks[i].OSD = before[j].OSD
		default:
			disks[i].OSD = t.NextOSD
			t.NextOSD++
		}
	}
	return disks
}

func (s State) nameTaken(name string) bool {
	_, monitor := s.Mon.ByName(name)
	return monitor || slices.ContainsFunc(s.OSD.Crush.Buckets, func(b crush.Bucket) bool { return b.Name == name })
}

// offerMonitor gives s a monitor if the cluster has too few.
func (e *edit) offerMonitor(s Server) {
	current := e.old.Mon
	if e.mon != nil {
		current = e.mon
	}
	if _, has := current.ByName(s.Name); !has && len(current.Mons) < autoMonitors {
		m := e.monMap()
		m.Mons = append(m.Mons, s.monitor())
	}
}

// ServerRemove forgets a stopped server with its OSDs. Another server takes over its monitor.
type ServerRemove struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
}

func (c *ServerRemove) String() string { return "remove server " + c.Name }

func (c *ServerRemove) apply(e *edit) error {
	t := e.serverTable()
	i := t.named(c.Name)
	if i < 0 {
		return errNoServer(c.Name)
	}
	for _, d := range t.Servers[i].Disks {
		switch o, exists := e.old.OSD.OSDs[d.OSD]; {
		case !exists, e.old.movedAway(d.OSD, c.Name):
		case o.Up:
			return refuse(EAGAIN, "server %s is running, osd.%d is up: stop it first", c.Name, d.OSD)
		default:
			if err := (&OSDRemove{ID: d.OSD}).apply(e); err != nil {
				return err
			}
		}
	}
	t.Removed = append(t.Removed[max(0, len(t.Removed)+1-maxServers):], t.Servers[i].ID)
	t.Servers = slices.Delete(t.Servers, i, i+1)
	t.setMaintenance(Maintenance{Server: c.Name})
	if _, has := e.old.Mon.ByName(c.Name); !has {
		return nil
	}
	if err := (&MonRemove{Name: c.Name}).apply(e); err != nil {
		return err
	}
	// Monitors before 0.7.0 must come to the same result, and choose no heir.
	if heir, found := e.old.MonitorHeir(c.Name); found && len(e.old.Mon.Mons)%2 == 1 && e.old.keepsFormer() {
		e.monMap().Mons = append(e.monMap().Mons, heir)
	}
	for _, s := range t.Servers {
		if t.stays(s) && slices.ContainsFunc(s.Disks, func(d Disk) bool { return e.old.OSD.OSDs[d.OSD].Up }) {
			e.offerMonitor(s)
		}
	}
	return nil
}
