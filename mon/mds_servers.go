package mon

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A server may run several MDS daemons. The leader tells servers apart by address, which also works
// for daemons that were started by hand.

// MDSPerServer is the setting that says how many MDS daemons `capstan server` runs.
const MDSPerServer = "mds_per_server"

// MDSName names MDS number n of a server, counted from 1. No server has a plus sign in its name.
func MDSName(server string, n int) string {
	if n == 1 {
		return server
	}
	return fmt.Sprintf("%s+%d", server, n)
}

// SplitMDSName is the inverse of MDSName.
func SplitMDSName(name string) (server string, n int) {
	server, number, _ := strings.Cut(name, "+")
	if n, err := strconv.Atoi(number); err == nil {
		return server, n
	}
	return name, 1
}

// checkMDSCount refuses a value of MDSPerServer that would stop daemons which the ranks need.
func checkMDSCount(fs *clustermap.FSMap, value string) error {
	count, err := strconv.Atoi(value)
	if err != nil { // unset
		count = 1
	}
	staying, leaving := 0, 0
	for _, d := range fs.Daemons() {
		if _, n := SplitMDSName(d.Name); n > count {
			leaving++
		} else {
			staying++
		}
	}
	needed := 0
	for r, in := range fs.Ranks {
		if fs.Wanted(r) || !in.Daemon.Instance.IsZero() {
			needed++
		}
	}
	if leaving > 0 && staying < needed {
		return refuse(EINVAL, "that would leave %d MDS daemons for %d ranks: first run `capstan fs set ranks %[1]d`, and wait until the others have stopped", staying, needed)
	}
	return nil
}

// ranksByHost counts the ranks that each server holds or is being given.
func (l *Leader) ranksByHost() map[string]int {
	count := map[string]int{}
	for r, in := range l.state.FS.Ranks {
		holder := in.Daemon
		if id, ok := l.inFlight[rankKey(r)]; ok {
			if heir := l.mdss.find(l.waiting[id].heir); heir != nil {
				holder = heir.info
			}
		}
		if !holder.Instance.IsZero() {
			count[holder.Host()]++
		}
	}
	return count
}

// mayFollow reports whether the standby d is a good successor for the holder of a rank. It is not if it
// would fail with the holder, or if a server with less to do has an idle standby.
func (l *Leader) mayFollow(d *mdsLife, holder clustermap.DaemonInfo) bool {
	if holder.Instance.IsZero() {
		return true // a warm cache is about to be used
	}
	load, elsewhere := l.ranksByHost(), false
	for _, other := range l.mdss.daemons {
		elsewhere = elsewhere || other.info.Host() != holder.Host()
		if other.follows != 0 {
			load[other.info.Host()]++
		}
	}
	if d.info.Host() == holder.Host() {
		return !elsewhere
	}
	for _, other := range l.mdss.daemons {
		idle := other.canFollow && other.follows == 0 && l.now-other.heardAt <= l.set.MDSLease/2
		if host := other.info.Host(); idle && host != holder.Host() && load[host] < load[d.info.Host()] {
			return false
		}
	}
	return true
}

// spreadAfter is how long the ranks must have been at rest before one is moved to another server.
const spreadAfter = 30 * second

// rankSpread finds the rank that should leave a crowded server. Restarts leave ranks wherever there
// was a standby.
type rankSpread struct {
	epoch wire.Epoch // of the FSMap
	since int64
}

// shouldYield reports whether the holder of rank r should stop cleanly and come back as a standby.
// It names one rank at a time, and only if its successor's server has at least two ranks fewer.
func (l *Leader) shouldYield(r wire.Rank) bool {
	fs, s := l.state.FS, &l.mdss.spread
	if s.epoch != fs.Epoch {
		*s = rankSpread{fs.Epoch, l.now}
	}
	if l.now-s.since < spreadAfter {
		return false
	}
	ranks, chosen := l.ranksByHost(), wire.NoRank
	for _, other := range sortedKeys(fs.Ranks) {
		in := fs.Ranks[other]
		if !fs.Wanted(other) && in.Daemon.Instance.IsZero() {
			continue
		}
		if !fs.Wanted(other) || in.State != clustermap.RankActive {
			return false
		}
		if ranks[in.Daemon.Host()] < 2 {
			continue
		}
		heir := l.mdss.heir(l, in.Daemon, max(l.mdss.formats[other], l.mdss.oldestFormat(fs)))
		if heir != nil && !l.suspected(heir.info) && ranks[l.preferFollower(other, heir.info).Host()]+2 <= ranks[in.Daemon.Host()] {
			chosen = other // the highest: every mount needs rank 0
		}
	}
	return chosen == r
}
