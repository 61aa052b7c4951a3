package mon

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/tolerance"
	"github.com/capstan-fs/capstan/wire"
)

// A snapshot needs all ranks, and more ranks fail more often. So a cluster gets them on demand.
const (
	busyPercent  = 60
	sparePercent = 25 // a rank with less can take load from a busy one
	roomPercent  = 50 // and one with less of its cache in use, directories

	growAfter = 10 * second
	// growForCacheAfter is longer, because a single pass over many files also misses the cache.
	growForCacheAfter = 300 * second
	adviseAfter       = 30 * second
	shrinkAfter       = 24 * 3600 * second

	// Restarts leave ranks without a daemon or a standby for a shorter time than these.
	rescueAfter  = 5 * second
	protectAfter = 60 * second

	fewerDaemonsAfter = 600 * second

	coresPerMDS     = 4
	maxAutomaticMDS = 16 // on a server: the highest value of MDSPerServer
)

// mdsUse is what a beacon says of a daemon's load. Older daemons say nothing.
type mdsUse struct {
	loadPercent, cachePercent, cores int
	missesCache                      bool
}

// rankDemand notes since when there have been too few or too many ranks.
type rankDemand struct {
	ranks                  int
	busy                   int // ranks
	forCPU, forCache, idle condition
	unprotected            condition // the ranks would not survive the loss of a failure domain
	unprotectedWithAll     condition // nor is any server missing
	vacant                 condition // there are fewer daemons than ranks
	surplus                condition // the ranks would be protected with one MDS less on each server
}

// condition measures how long something has been true.
type condition struct {
	holds bool
	since int64
}

func (c *condition) note(holds bool, now int64) {
	if holds != c.holds {
		*c = condition{holds, now}
	}
}

func (c condition) heldFor(ns, now int64) bool { return c.holds && now-c.since >= ns }

// note takes the use of all ranks, or nil if one is not active. A further rank cannot help while the
// balancer leaves one unused.
func (d *rankDemand) note(ranks []mdsUse, now int64) {
	if len(ranks) != d.ranks {
		*d = rankDemand{ranks: len(ranks)}
	}
	var spare, room, missing, unknown bool
	total := 0
	d.busy = 0
	for _, r := range ranks {
		if r.loadPercent > busyPercent {
			d.busy++
		}
		total += r.loadPercent
		spare = spare || r.loadPercent < sparePercent
		room = room || r.cachePercent < roomPercent
		missing = missing || r.missesCache
		unknown = unknown || r == mdsUse{}
	}
	d.forCPU.note(d.busy > 0 && !spare, now)
	d.forCache.note(missing && !room, now)
	d.idle.note(total < sparePercent*(len(ranks)-1) && !missing && !unknown, now)
}

// reason says why there should be more ranks, if the load has lasted so long.
func (d *rankDemand) reason(lasted, now int64) string {
	switch {
	case d.forCPU.heldFor(lasted, now) && d.ranks == 1:
		return fmt.Sprintf("the only rank is over %d %% busy", busyPercent)
	case d.forCPU.heldFor(lasted, now):
		return fmt.Sprintf("%d of %d ranks are over %d %% busy, and none is idle", d.busy, d.ranks, busyPercent)
	case d.forCache.heldFor(growForCacheAfter+lasted, now):
		return "the files in use do not fit into the ranks' caches"
	}
	return ""
}

func (l *Leader) rankUses() (uses []mdsUse) {
	for r := range wire.Rank(l.state.FS.MaxRanks) {
		in := l.state.FS.Ranks[r]
		d := l.mdss.find(in.Daemon.Instance)
		if d == nil || in.State != clustermap.RankActive {
			return nil
		}
		uses = append(uses, d.use)
	}
	return uses
}

// decideRankCount adds a rank for each busy one, and removes one after a day without need. It also
// turns ranks into standbys when servers leave, and changes the number of daemons on each server.
func (l *Leader) decideRankCount() {
	const key = "number of ranks"
	d := &l.mdss.demand
	d.note(l.rankUses(), l.now)
	if !l.state.policy().AutoRanks {
		return
	}
	most := l.survivableRanks()
	d.unprotected.note(d.ranks > most, l.now)
	d.unprotectedWithAll.note(d.ranks > most && l.allServersRunAnMDS(), l.now)
	rescue := l.daemonsPerServerForAllRanks()
	d.vacant.note(rescue != 0, l.now)
	d.surplus.note(d.ranks > 0 && !d.forCPU.holds && d.ranks <= l.ranksWithFewerDaemons(), l.now)
	switch why := d.reason(growAfter, l.now); {
	case d.vacant.heldFor(rescueAfter, l.now):
		l.setDaemonsPerServer(rescue)
	case d.ranks > most && slices.ContainsFunc(l.state.table().Maintenance, Maintenance.retires):
		l.decideOnce(key, &FSRanks{N: uint32(most), Auto: true, Why: "a server is being retired, and standbys must remain"})
	case d.unprotectedWithAll.heldFor(protectAfter, l.now):
		l.decideOnce(key, &FSRanks{N: uint32(most), Auto: true, Why: "more would not survive the loss of a failure domain"})
	case d.surplus.heldFor(fewerDaemonsAfter, l.now):
		d.surplus = condition{}
		l.setDaemonsPerServer(l.state.daemonsPerServer() - 1)
	case d.unprotected.heldFor(shrinkAfter, l.now):
		l.decideOnce(key, &FSRanks{N: uint32(most), Auto: true, Why: "standbys have been lacking for a day"})
	case l.state.Settings.Get("mds_balance") == "false":
	case why != "" && most > d.ranks:
		l.decideOnce(key, &FSRanks{N: uint32(min(d.ranks+max(d.busy, 1), most)), Auto: true, Why: why})
	case d.forCPU.heldFor(growAfter, l.now):
		if count := l.moreDaemonsPerServer(); count != 0 {
			l.setDaemonsPerServer(count)
		}
	case d.idle.heldFor(shrinkAfter, l.now):
		l.decideOnce(key, &FSRanks{N: uint32(d.ranks - 1), Auto: true, Why: "fewer have been enough for a day"})
	}
}

// survivableRanks is how many ranks would keep a daemon if a failure domain were lost. It does not
// count the daemons that the monitors have started beyond a server's cores.
func (l *Leader) survivableRanks() int {
	return l.survivableRanksWith(func(d clustermap.DaemonInfo, number int) bool {
		life := l.mdss.find(d.Instance)
		return number == 1 || !l.state.policy().AutoMDS || life != nil && number*coresPerMDS <= life.use.cores
	})
}

// ranksWithFewerDaemons is survivableRanks after MDSPerServer was lowered, or 0 if the monitors may not do that.
func (l *Leader) ranksWithFewerDaemons() int {
	count := l.state.daemonsPerServer()
	if count == 1 || !l.state.policy().AutoMDS || !l.allServersRunAnMDS() {
		return 0
	}
	return l.survivableRanksWith(func(_ clustermap.DaemonInfo, number int) bool { return number < count })
}

func (l *Leader) survivableRanksWith(counts func(d clustermap.DaemonInfo, number int) bool) int {
	daemons := slices.DeleteFunc(l.state.FS.Daemons(), func(d clustermap.DaemonInfo) bool {
		server, number := SplitMDSName(d.Name)
		return l.suspected(d) || l.state.table().maintenanceOf(server).retires() || !counts(d, number)
	})
	return tolerance.Ranks(l.state.OSD, MetaPool, daemons)
}

// serversWithAnMDS returns the names of those that run one and are not suspected.
func (l *Leader) serversWithAnMDS() map[string]bool {
	servers := map[string]bool{}
	for _, d := range l.state.FS.Daemons() {
		if server, _ := SplitMDSName(d.Name); !l.suspected(d) && l.state.table().named(server) >= 0 {
			servers[server] = true
		}
	}
	return servers
}

// allServersRunAnMDS is false for a cluster whose daemons were started by hand.
func (l *Leader) allServersRunAnMDS() bool {
	all := len(l.state.table().Servers)
	return all > 0 && len(l.serversWithAnMDS()) == all
}

// daemonsPerServerForAllRanks returns the value of MDSPerServer that gives each rank a daemon again,
// whatever the cores. It is 0 if none is lacking, or raising the setting cannot help.
func (l *Leader) daemonsPerServerForAllRanks() int {
	ranks := int(l.state.FS.MaxRanks)
	if len(l.state.FS.Daemons()) >= ranks || !l.state.mayAddDaemons() {
		return 0
	}
	servers := len(l.serversWithAnMDS())
	if servers == 0 {
		return 0
	}
	if count := min((ranks+servers-1)/servers, maxAutomaticMDS); count > l.state.daemonsPerServer() {
		return count
	}
	return 0
}

func (l *Leader) setDaemonsPerServer(count int) {
	l.decideOnce(MDSPerServer, &SettingEdit{Name: MDSPerServer, Value: strconv.Itoa(count), Automatic: true})
}

func (s State) daemonsPerServer() int {
	count, err := strconv.Atoi(s.Settings.Get(MDSPerServer))
	if err != nil { // unset
		return 1
	}
	return count
}

func (s State) mayAddDaemons() bool {
	return s.Servers != nil && (s.Settings.Get(MDSPerServer) == "" || s.policy().AutoMDS)
}

// moreDaemonsPerServer returns the next value of MDSPerServer, or 0. All servers must have followed the
// last one, and have the cores for another daemon.
func (l *Leader) moreDaemonsPerServer() int {
	count := l.state.daemonsPerServer()
	running := map[string]int{}
	for _, d := range l.mdss.daemons {
		if d.use.cores < (count+1)*coresPerMDS {
			return 0
		}
		if _, _, holds := l.state.FS.Holder(d.info.Instance); holds || l.state.FS.Standbys[d.info.Instance] == d.info {
			running[d.info.Host()]++
		}
	}
	behind := func(n int) bool { return n < count }
	if !l.state.mayAddDaemons() || count >= maxAutomaticMDS || slices.ContainsFunc(slices.Collect(maps.Values(running)), behind) {
		return 0
	}
	return count + 1
}

// overload says why the ranks have been too few for a while, or is empty.
func (l *Leader) overload() string { return l.mdss.demand.reason(adviseAfter, l.now) }

func (l *Leader) showOverload() any {
	return struct {
		Auto     bool   `json:"auto_ranks"`
		Overload string `json:"overload"`
	}{l.state.policy().AutoRanks, l.overload()}
}

func (l *Leader) automateRanks() (Change, error) {
	if !l.state.finalized() {
		return nil, refuse(EOPNOTSUPP, "the monitors choose the number of ranks only after an upgrade is complete: "+
			"upgrade every monitor, then run `capstan mon finalize`")
	}
	return &FSRanks{N: l.state.FS.MaxRanks, Auto: true}, nil
}
