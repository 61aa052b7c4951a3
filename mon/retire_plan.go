package mon

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// drainRounds bounds the balancer's rounds in the plan of a drain.
	drainRounds = 8

	// reportsWithin is how long a new leader may have to wait for the sizes of all PGs.
	reportsWithin = 10 * second
)

// Plan returns a function that turns the command "server drain NAMES" into a change, or nil for
// other commands. The function visits all PGs. It works on a copy, so the caller may run it while
// the leader takes further steps.
func (l *Leader) Plan(m *wire.MonCommand) func() (Change, error) {
	var args []string
	if json.Unmarshal(m.Args, &args) != nil || len(args) != 3 || args[0] != "server" || args[1] != "drain" {
		return nil
	}
	p := &drainPlan{servers: serverNames(args[2]),
		view: &Leader{set: l.set, now: l.now, since: l.since, state: l.state, pgStats: maps.Clone(l.pgStats)}}
	return p.change
}

// drainPlan chooses the exceptions with which a drain copies each replica of the leaving servers
// once, and no other. Without them, a replica that an exception had moved off such a server would
// move again, and the balancer would afterwards move some of the new copies.
type drainPlan struct {
	view    *Leader // answers no events
	servers []string

	before, after *clustermap.OSDMap
}

func (p *drainPlan) change() (Change, error) {
	old, c := p.view.state, &ServerDrain{Servers: p.servers}
	next, err := old.Apply(c)
	if err != nil {
		return nil, err
	}
	c.Monitors = p.monitorHeirs(next.table())
	if p.before, p.after = old.OSD, next.OSD; p.before == p.after {
		return c, nil
	}
	for _, pool := range p.before.Pools {
		if p.view.now-p.view.since < reportsWithin && !p.view.sizesKnown(pool) {
			return nil, refuse(EAGAIN, "the leading monitor does not know the sizes of all PGs yet")
		}
	}
	p.keepOtherReplicas()
	for round := 0; round < drainRounds && p.view.set.BalanceWait != 0 && p.balance(); {
		round++
	}
	c.Off = exceptionsMissingFrom(p.after, p.before.Crush.Exceptions)
	c.On = exceptionsMissingFrom(p.before, p.after.Crush.Exceptions)
	return c, p.checkRoom()
}

func (p *drainPlan) except(off, on []crush.Exception) {
	p.after = p.after.Next()
	p.after.Crush = p.after.Crush.WithExceptions(off, on)
	p.after.Seal()
}

// keepOtherReplicas replaces the exceptions of each PG by those that leave its replicas on the
// remaining servers where they are.
func (p *drainPlan) keepOtherReplicas() {
	var inputs []uint64
	for _, ex := range p.before.Crush.Exceptions {
		inputs = append(inputs, ex.X)
	}
	var on []crush.Exception
	domains := newDomainIndex(p.after)
	for _, x := range slices.Compact(inputs) {
		var staying []clustermap.Member
		for _, id := range p.before.Wanted(pgAt(x)) {
			if p.after.OSDs[id].Reweight != 0 {
				staying = append(staying, clustermap.Member{ID: id})
			}
		}
		on = append(on, domains.keepOn(pgAt(x), staying)...)
	}
	p.except(p.after.Crush.Exceptions, on)
}

// balance redirects replicas that move anyway to emptier OSDs. It reports whether it found any.
func (p *drainPlan) balance() bool {
	b := newBalancer(p.after, p.view.weightOf, p.view.toleranceFor, math.MaxInt)
	b.movable = func(pg wire.PGID, from wire.OSDID) bool { return !slices.Contains(p.before.Wanted(pg), from) }
	b.run(math.MaxInt)
	p.except(b.off, b.on)
	return len(b.off)+len(b.on) > 0
}

func exceptionsMissingFrom(m *clustermap.OSDMap, list []crush.Exception) []crush.Exception {
	return slices.DeleteFunc(slices.Clone(list), func(ex crush.Exception) bool {
		return slices.Contains(m.Crush.ExceptionsAt(ex.X), ex)
	})
}

// checkRoom refuses a drain that would fill an OSD, and so stop all writes.
func (p *drainPlan) checkRoom() error {
	arriving := map[wire.OSDID]uint64{}
	for pg, cfg := range p.after.PGs {
		for _, id := range p.after.Wanted(pg) {
			if !cfg.Has(member(p.after, id)) {
				arriving[id] += p.view.pgStats[pg].Bytes
			}
		}
	}
	for _, id := range sortedKeys(arriving) {
		o := p.after.OSDs[id]
		if percent := (o.Used + arriving[id]) / max(o.Total/100, 1); o.Total != 0 && arriving[id] != 0 && percent >= p.view.set.FullPct {
			return refuse(EPERM, "osd.%d would receive %d MiB and be %d %% full: add disks or delete files first", id, arriving[id]>>20, percent)
		}
	}
	return nil
}

// monitorHeirs chooses a running server for each monitor that leaves, in the zone and rack with the
// fewest monitors. A repeated request gets none.
func (p *drainPlan) monitorHeirs(next ServerTable) (heirs []string) {
	s, wanted := p.view.state, 0
	var staying []clustermap.MonInfo
	for _, in := range s.Mon.Mons {
		if !slices.Contains(p.servers, in.Name) {
			staying = append(staying, in)
		} else if s.table().maintenanceOf(in.Name).Retirement == "" {
			wanted++
		}
	}
	byCrowding := func(a, b Server) int {
		rackA, zoneA := s.monitorsBeside(a.Name, staying)
		rackB, zoneB := s.monitorsBeside(b.Name, staying)
		return cmp.Or(cmp.Compare(zoneA, zoneB), cmp.Compare(rackA, rackB))
	}
	free := slices.DeleteFunc(slices.Clone(next.Servers), func(o Server) bool {
		_, has := s.Mon.ByName(o.Name)
		return has || !next.stays(o) || !slices.ContainsFunc(o.Disks, func(d Disk) bool { return s.OSD.OSDs[d.OSD].Up })
	})
	for len(heirs) < min(wanted, maxMonitors-len(s.Mon.Mons)) && len(free) > 0 {
		slices.SortStableFunc(free, byCrowding)
		heirs = append(heirs, free[0].Name)
		staying = append(staying, free[0].monitor())
		free = free[1:]
	}
	return heirs
}
