package rebalance

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Report describes this rank's load and its busiest directories. If very many are active, their
// loads are those of the last interval.
func (d *Driver) Report() *wire.RankLoad {
	d.Load.Sum(d.Env)
	return d.lastSums()
}

func (d *Driver) lastSums() *wire.RankLoad {
	hot := slices.DeleteFunc(d.Load.Hottest(), func(ino wire.Ino) bool {
		in := d.Cache.Inode(ino)
		return ino == wire.RootIno || in == nil || in.Dir() == nil
	})
	all, changes := d.Load.Total(d.Env.Now)
	msg := &wire.RankLoad{Load: uint64(all * 1e6), Changes: uint64(changes * 1e6), Dirs: []wire.DirLoad{}}
	for _, ino := range hot {
		in := d.Cache.Inode(ino)
		dir := in.Dir()
		own, below := d.Load.Of(&dir.Load)
		l := wire.DirLoad{Ino: ino, Path: d.Path(in), Load: uint64(below * 1e6), Own: uint64(own * 1e6),
			Users: d.Load.Clients(&dir.Load), Names: dir.Header.RFiles + dir.Header.RSubdirs, Stays: d.mustStay(in)}
		for up := in.Parent(); up != nil && l.Up == 0; up = up.Parent() {
			if slices.Contains(hot, up.Ino()) {
				l.Up = up.Ino()
			}
		}
		if in.Parent() == nil || !in.IsFrag() {
			msg.Dirs = append(msg.Dirs, l)
		} else if i := slices.IndexFunc(msg.Dirs, func(x wire.DirLoad) bool { return x.Ino == in.Parent().Ino() }); i >= 0 {
			msg.Dirs[i].Own += l.Own
		}
	}
	return msg
}

// mustStay says why the balancer may not move a directory, or returns "".
func (d *Driver) mustStay(in *cache.Inode) string {
	switch dir := in.Dir(); {
	case d.Subtrees.Export(in.Ino()) != nil:
		return "it is on its way already"
	case d.Subtrees.FragRow(in) != nil:
		return "it is a part of a directory that ranks have together"
	case dir != nil && dir.ForeignFrags() > 0 && 2*dir.ForeignFrags() >= len(dir.Frags()):
		return "ranks have its names together" // with fewer, fragments have returned to be split
	}
	return d.Pins.Holds(in)
}

// decode converts a report for the planner.
func decode(from wire.Rank, msg *wire.RankLoad) balancer.Rank {
	dirs := make([]balancer.Dir, len(msg.Dirs))
	for i, d := range msg.Dirs {
		dirs[i] = balancer.Dir{Ino: d.Ino, Up: d.Up, Path: d.Path, Load: float64(d.Load) / 1e6,
			Own: float64(d.Own) / 1e6, Users: int(d.Users), Names: d.Names, Stays: d.Stays}
	}
	return balancer.Rank{Rank: from, Load: float64(msg.Load) / 1e6, Changes: float64(msg.Changes) / 1e6, Dirs: dirs}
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
