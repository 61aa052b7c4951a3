package rebalance

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Report describes this rank's load and its busiest directories. If very many are active, their
// loads are those of the last interval.
func (d *Driver) Report() *wire.RankLoad {
	d.Load.Sum(d.Env)
	return d.lastSums()
}

func millionths(load float64) uint64 { return uint64(load * 1e6) }

func (d *Driver) lastSums() *wire.RankLoad {
	all, changes := d.Load.Total(d.Env.Now)
	requests, updates := d.Load.Rates()
	measures := &wire.RankMeasures{Requests: uint64(requests * 1e3), Updates: uint64(updates * 1e3),
		Capacity: capacity(d.Cache), Missing: d.misses.missing}
	msg := &wire.RankLoad{Load: millionths(all), Changes: millionths(changes), Dirs: []wire.DirLoad{}, Measures: measures}
	listed := map[*cache.Inode]wire.Ino{}
	for _, ino := range d.Load.Hottest() {
		in := d.Cache.Inode(ino)
		if ino == wire.RootIno || in == nil || in.Dir() == nil || in.IsFrag() || in.IsStray() {
			continue
		}
		l, m := d.describe(in)
		l.Up, listed[in] = listed[in.Parent()], ino
		msg.Dirs = append(msg.Dirs, l)
		measures.Dirs = append(measures.Dirs, m)
	}
	return msg
}

func (d *Driver) describe(in *cache.Inode) (wire.DirLoad, wire.DirMeasures) {
	dir := in.Dir()
	use := d.Load.Of(&dir.Load)
	l := wire.DirLoad{Ino: in.Ino(), Path: d.Path(in), Load: millionths(use.Subtree), Own: millionths(use.Own),
		Users: d.Load.Clients(&dir.Load), Names: entriesBelow(in), Stays: d.mustStay(in)}
	m := wire.DirMeasures{Changes: millionths(use.Changes), SeveralWriters: use.SeveralWriters,
		Distributed: l.Stays == staysDistributed, Fragment: d.Subtrees.FragRow(in) != nil}
	if l.Stays == "" && use.Crossing > maxCrossing*use.Subtree {
		l.Stays, m.Entangled = "files are often renamed or linked between it and other directories", true
	}
	return l, m
}

func entriesBelow(in *cache.Inode) uint64 {
	if in == nil || in.Dir() == nil {
		return 0
	}
	return in.Dir().Header.RFiles + in.Dir().Header.RSubdirs
}

const (
	// maxCrossing is the part of a subtree's load that may turn into two-phase commits by a move.
	maxCrossing      = 0.05
	staysDistributed = "ranks have its names together"
)

// mustStay says why the balancer may not move a directory, or returns "".
func (d *Driver) mustStay(in *cache.Inode) string {
	switch dir, pin := in.Dir(), d.Pins.Holds(in); {
	case d.Subtrees.Export(in.Ino()) != nil:
		return "it is on its way already"
	case pin != "":
		return pin
	case d.Subtrees.Len() >= subtree.MaxRows && d.Subtrees.Get(in.Ino()) == nil:
		return fmt.Sprintf("its rank borders on %d subtrees already", d.Subtrees.Len())
	case dir != nil && dir.ForeignFrags() > 0 && 2*dir.ForeignFrags() >= len(dir.Frags()):
		return staysDistributed // with fewer, fragments have returned to be split
	}
	return ""
}

// decode converts a report for the planner.
func decode(from wire.Rank, msg *wire.RankLoad) balancer.Rank {
	dirs := make([]balancer.Dir, len(msg.Dirs))
	for i, d := range msg.Dirs {
		dirs[i] = balancer.Dir{Ino: d.Ino, Up: d.Up, Path: d.Path, Load: float64(d.Load) / 1e6,
			Own: float64(d.Own) / 1e6, Users: int(d.Users), Names: d.Names, Stays: d.Stays}
	}
	r := balancer.Rank{Rank: from, Load: float64(msg.Load) / 1e6, Changes: float64(msg.Changes) / 1e6, Dirs: dirs}
	m := msg.Measures
	if m == nil || len(m.Dirs) != len(dirs) {
		return r
	}
	r.Measured, r.Capacity, r.Missing = true, m.Capacity, m.Missing
	r.Requests, r.Updates = float64(m.Requests)/1e3, float64(m.Updates)/1e3
	for i, d := range m.Dirs {
		dirs[i].Reads = dirs[i].Load - float64(d.Changes)/1e6
		dirs[i].SeveralWriters, dirs[i].Fragment = d.SeveralWriters, d.Fragment
		dirs[i].Distributed, dirs[i].Entangled = d.Distributed, d.Entangled
	}
	return r
}

// loads returns the recent reports of the ranks that are not retiring, and why they allow no plan.
func (d *Driver) loads() (loads []balancer.Rank, blocked string) {
	for n := range wire.Rank(min(d.Env.FSMap.MaxRanks, wire.MaxRanks)) {
		why := "has not said what it has to do since it became active"
		if r, ok := d.reports[n]; ok && d.Env.Now-r.at <= staleIntervals*d.intervalNs {
			loads, why = append(loads, r.load), ""
		}
		if !d.Env.PeerActive(n) {
			why = "is not active"
		}
		if blocked == "" && why != "" {
			blocked = fmt.Sprintf("rank %d %s: nothing is moved until then", n, why)
		}
	}
	return loads, blocked
}

// State returns the plans and all loads at the leader, and the rank's own load elsewhere.
func (d *Driver) State() (balancer.State, []balancer.Rank) {
	state := balancer.State{Said: "rank 0 decides", History: []balancer.Plan{}}
	if !d.Env.Several() {
		state.Said = "there is one rank"
	} else if d.Env.Rank == Leader {
		loads, _ := d.loads()
		return d.Planner.State(), loads
	}
	return state, []balancer.Rank{decode(d.Env.Rank, d.Report())}
}
