package mon

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// Retirement is how far a server is on its way out. ServerRemove is the last step.
type Retirement string

// The stages of a retirement.
const (
	RetirementDraining Retirement = "draining" // its data moves to other servers
	RetirementStopping Retirement = "stopping" // it is empty, and stops by itself
)

// OSDReweight is the reweight of one OSD.
type OSDReweight struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       wire.OSDID
	Reweight uint32
}

// ServerDrain begins to retire servers. All their OSDs lose their share in one epoch, so that no
// data moves from one of them to another.
type ServerDrain struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []string
	Off, On  []crush.Exception // see drainPlan
	Monitors []string          // servers that start a monitor in place of theirs
}

func (c *ServerDrain) String() string { return "drain server " + strings.Join(c.Servers, ", ") }

func (c *ServerDrain) apply(e *edit) error {
	old := e.old.OSD
	err := e.editMaintenance(c.Servers, func(m *Maintenance) error {
		for _, id := range e.old.osdsOf(m.Server) {
			if o := old.OSDs[id]; o.Reweight != 0 {
				m.Reweights = slices.DeleteFunc(slices.Clone(m.Reweights), func(r OSDReweight) bool { return r.ID == id })
				m.Reweights = append(m.Reweights, OSDReweight{ID: id, Reweight: o.Reweight})
				o.Reweight = 0
				e.osdMap().OSDs[id] = o
			}
		}
		if m.Retirement == "" {
			m.Retirement = RetirementDraining
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(e.servers.Servers, e.servers.stays) {
		return refuse(EPERM, "no server would be left")
	}
	if e.osd != nil {
		if err := checkDomainsLeft(old, e.osd, strings.Join(c.Servers, ", ")); err != nil {
			return err
		}
		if err := (&Except{Off: c.Off, On: c.On}).apply(e); err != nil {
			return err
		}
	}
	for _, name := range c.Monitors {
		i := e.servers.named(name)
		if i < 0 {
			return errNoServer(name)
		}
		if err := (&MonAdd{Info: e.servers.Servers[i].monitor()}).apply(e); err != nil {
			return err
		}
	}
	return nil
}

// stays reports whether a server is not being retired.
func (t ServerTable) stays(s Server) bool { return t.maintenanceOf(s.Name).Retirement == "" }

// checkDomainsLeft refuses a drain after which some replicas would have no place.
func checkDomainsLeft(before, after *clustermap.OSDMap, leaving string) error {
	for _, id := range sortedKeys(before.Pools) {
		pool, rule := before.Pools[id], before.RuleOf(id)
		left, _ := after.CountDomains(rule.Class(), rule.Domain())
		had, _ := before.CountDomains(rule.Class(), rule.Domain())
		if _, made := before.PGs[wire.PGID{Pool: id}]; made && left < min(pool.Size, had) {
			return refuse(EPERM, "pool %q keeps %d replicas on as many %vs, and without %s there are %d: add a server, or lower the pool's size",
				pool.Name, pool.Size, rule.Domain(), leaving, left)
		}
	}
	return checkPlacesLeft(before, after)
}

// ServerStopDrained tells drained servers to stop.
type ServerStopDrained struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []string
}

func (c *ServerStopDrained) String() string {
	return "stop the drained server " + strings.Join(c.Servers, ", ")
}

func (c *ServerStopDrained) apply(e *edit) error {
	e.notifyServers()
	return e.editMaintenance(c.Servers, func(m *Maintenance) error {
		if m.Retirement == "" {
			return refuse(EPERM, "server %s is not being retired", m.Server)
		}
		if _, has := e.old.Mon.ByName(m.Server); has {
			return refuse(EAGAIN, "server %s still has a monitor", m.Server)
		}
		if n := len(pgsOf(e.old.OSD, e.old.osdsOf(m.Server)...)); n > 0 {
			return refuse(EAGAIN, "server %s still takes part in %d PGs", m.Server, n)
		}
		m.Retirement = RetirementStopping
		return nil
	})
}

// ServerKeep cancels the retirement of servers. Their OSDs get their shares back.
type ServerKeep struct {
	_msgpack struct{} `msgpack:",as_array"`
	Servers  []string
}

func (c *ServerKeep) String() string {
	return "cancel the retirement of server " + strings.Join(c.Servers, ", ")
}

func (c *ServerKeep) apply(e *edit) error {
	return e.editMaintenance(c.Servers, func(m *Maintenance) error {
		for _, r := range m.Reweights {
			if o, exists := e.old.OSD.OSDs[r.ID]; exists && o.Reweight == 0 {
				o.Reweight = r.Reweight
				e.osdMap().OSDs[r.ID] = o
			}
		}
		m.Retirement, m.Reweights = "", nil
		return nil
	})
}
