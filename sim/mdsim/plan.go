package mdsim

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const maxRanks = 8

// A plan is what a run draws before it begins: how large the cluster is, what the clients do, what goes wrong
// how often. An even mixture of everything finds little; so each class leans towards something, and draws the rest.
type plan struct {
	ranks, spares    int
	nclients, nprocs int
	names            []string // of a directory; the first ones are mostly those of directories
	dirNames         int
	deep             int
	mix              [dos]int
	pace             int64 // rest of a process between two things, on average
	things           int   // that are done under faults
	validity, revoke int64 // V, R
	grace            int64 // G
	linger           int64
	segment          int
	mayXDEV          bool // rename and link over a bound are refused (docs/internals/ranks.md)
	lateMsg, lateMap float64
	slowDisk         float64
	slowAnswer       float64
	osdMapLag        int64
	awayMin, awayMax int64
	killJournal      float64 // a rank dies at a journal write
	killPeer         float64 // … at a word between ranks
	killSend         float64 // … at a word to a client
	killBoth         float64 // somebody dies with it
	weight           [bads]int
	calm             int64
	cache            int64 // bytes of a rank's
	dirSplit         int   // names beyond which a directory is divided; 0: never here
	exportNames      int   // names that are handed over at once; 0: all there ever are
	balance          bool  // the ranks' balancer is on, and in a hurry
	balanceNames     int   // … and lets several ranks have names of one directory
	rules            bool  // half of the pins are ephemeral ones
	async            bool  // clients ask for delegations, and the first is mostly alone
	follow           bool  // standbys follow journals
	grantBatch       int   // of idle caps after a failover; 0: all there ever are
	powerOff         bool  // all ranks die at once in the end, and begin again
}

type class struct {
	name string
	lean func(w *World)
}

// Classes of runs; seed n plays class n mod their number.
var classes = []class{
	{"mixture", func(*World) {}},
	// Ranks hand directories over by themselves, more than anybody would wish.
	{"balance", func(w *World) {
		w.mix[doMove], w.mix[doPin], w.balance = 20, 1, true
		w.killPeer = []float64{0, 0.003, 0.02}[w.rng.IntN(3)]
		w.only(bCrash, bFreeze, bRanks, bStop)
	}},
	// Ephemeral pins come, go and place what is made, while the balancer moves what they leave alone.
	{"rules", func(w *World) {
		w.mix[doPin], w.mix[doMkdir], w.balance, w.rules = 8, 12, true, true
		w.killPeer = []float64{0, 0.003, 0.02}[w.rng.IntN(3)]
		w.only(bCrash, bFreeze, bRanks, bStop)
	}},
	// Directories go from rank to rank, with what is in them, while ranks die at each step.
	{"pins", func(w *World) {
		w.mix[doPin] = 12
		w.killPeer = []float64{0.005, 0.02, 0.05}[w.rng.IntN(3)]
		w.only(bCrash, bFreeze, bRanks)
	}},
	// Names: few, and everybody wants them.
	{"names", func(w *World) {
		w.names, w.dirNames, w.deep = []string{"d", "e", "a", "b"}, 2, 2
		w.mix[doRename], w.mix[doLink], w.pace = 14, 6, 4*ms
	}},
	// Ranks that die with what they have answered and not written.
	{"crash", func(w *World) {
		w.killJournal = []float64{0.005, 0.02}[w.rng.IntN(2)]
		w.killSend = []float64{0, 0.002}[w.rng.IntN(2)]
		w.slowDisk = 0.2
		w.only(bCrash, bPower)
	}},
	// Ranks that are replaced while they live, and go on until they hear of it.
	{"deposed", func(w *World) {
		w.only(bFreeze, bDeaf, bLeader)
		w.calm, w.pace = 800*ms, 5*ms
		w.slowDisk = 0.3
	}},
	// Clients that do not answer, freeze and die.
	{"silent", func(w *World) {
		w.only(bMute, bIce, bKill, bCrash)
		w.calm = 700 * ms
		w.mix[doOpen] = 8
	}},
	// Files that are open, and lose their names while they go from rank to rank.
	{"open", func(w *World) {
		w.names, w.dirNames, w.deep = []string{"d", "a", "b", "c"}, 1, 2
		w.mix[doOpen], w.mix[doUnlink], w.mix[doStat], w.mix[doPin] = 25, 20, 20, 8
		w.lateMsg, w.pace = 0.2, 4*ms
		w.only(bCrash, bIce, bRanks)
		w.calm = 3 * second
	}},
	// File locks, which are in no journal, under everything that moves files or ends ranks.
	{"locks", func(w *World) {
		w.names, w.dirNames, w.deep = []string{"d", "a", "b"}, 1, 2
		w.mix[doLock], w.mix[doOpen], w.mix[doPin], w.mix[doMove] = 40, 5, 4, 8
		w.only(bCrash, bFreeze, bIce, bKill, bRanks)
		w.pace = 5 * ms
	}},
	// The number of ranks changes.
	{"resize", func(w *World) {
		w.only(bRanks, bCrash)
		w.weight[bRanks] += 10
		w.mix[doPin] = 8
		w.calm = 1500 * ms
	}},
	// Directories go in pieces, with ranks that come, go and die meanwhile.
	{"pieces", func(w *World) {
		w.exportNames, w.deep = 1+int(w.opt.Seed/16%5), 4
		w.mix[doPin], w.mix[doMkdir], w.mix[doMove], w.mix[doRename] = 12, 16, 6, 8
		w.killPeer = []float64{0, 0.003, 0.02}[w.rng.IntN(3)]
		w.only(bCrash, bFreeze, bRanks, bKill)
		if w.opt.Seed/16%2 == 0 { // … and those with many names themselves by their fragments, of which others have some already
			w.names, w.dirNames, w.deep = []string{"d", "a", "b", "c", "e", "f", "g", "h"}, 1, 2
			w.exportNames, w.dirSplit = 1+int(w.opt.Seed/32%2), 1+int(w.opt.Seed/64%2)
			w.mix[doCreate], w.mix[doMkdir], w.mix[doList], w.mix[doSpread] = 25, 6, 8, 3
		}
	}},
	// Names of one directory are several ranks', and come home, while ranks die at each step.
	{"parts", func(w *World) {
		w.names, w.dirNames, w.deep = []string{"d", "a", "b", "c", "e", "f", "g", "h"}, 1, 2
		w.mix[doSpread], w.mix[doList], w.mix[doRename] = 10, 10, 10
		w.killPeer = []float64{0, 0.003, 0.02}[w.rng.IntN(3)]
		w.only(bCrash, bFreeze, bRanks)
	}},
	// One directory is several ranks' most of the time, and many look at it between the changes: they may trust what they see.
	{"busy", func(w *World) {
		w.names, w.dirNames, w.deep = []string{"d", "a", "b", "c", "e", "f", "g", "h"}, 1, 1
		w.mix = [dos]int{doLookup: 40, doStat: 25, doList: 25, doCreate: 12, doMkdir: 2, doUnlink: 10, doRename: 6, doChmod: 2, doSpread: 3, doForget: 2, doSums: w.mix[doSums]}
		w.nclients, w.pace, w.calm = 3, 3*ms, 3*second
		w.killJournal, w.killPeer, w.killSend = 0, []float64{0, 0.002}[w.rng.IntN(2)], 0
		w.only(bCrash, bFreeze, bMute)
	}},
	// What lies below directories is read all the time, over ranks that have something below each other.
	{"sums", func(w *World) {
		w.deep, w.pace = 4, 10*ms
		w.mix[doSums], w.mix[doPin], w.mix[doMkdir], w.mix[doRename], w.mix[doLink], w.mix[doSpread] = 40, 8, 12, 8, 4, 2
		w.killJournal, w.killPeer, w.killSend = 0, []float64{0, 0.002}[w.rng.IntN(2)], 0
		w.only(bCrash, bFreeze, bRanks)
		w.calm = 3 * second
	}},
}

// jobsClass makes many directories and pins none, so that the ranks place them.
var jobsClass = class{"jobs", func(w *World) {
	w.names, w.dirNames, w.deep = []string{"d", "e", "g", "h", "i", "j", "a", "b"}, 6, 2
	w.mix[doMkdir], w.mix[doRmdir], w.mix[doUnlink], w.mix[doPin] = 16, 10, 16, 0
	w.balance, w.balanceNames, w.nclients, w.pace, w.calm = true, 0, 3, 30*ms, 3*second
	w.killJournal, w.killSend, w.killPeer = 0, 0, 0.004
	w.only(bCrash, bFreeze, bRanks)
}}

// readsClass mostly reads, so that read replicas have work.
var readsClass = class{"reads", func(w *World) {
	w.mix[doLookup], w.mix[doList], w.mix[doStat], w.mix[doForget] = 100, 100, 100, 10
	w.mix[doChmod], w.mix[doPin], w.mix[doMove] = 12, 1, 0
	w.balanceNames, w.nclients, w.things, w.calm = 0, 4, 1000, 3*second
	w.pace = 10 * ms
	w.killJournal, w.killSend, w.killPeer = 0, 0, 0.001
}}

// drawPlan: first what all classes share, then what the class says.
func (w *World) drawPlan() {
	pick := func(v ...int64) int64 { return v[w.rng.IntN(len(v))] }
	odds := func(v ...float64) float64 { return v[w.rng.IntN(len(v))] }
	w.plan = plan{ranks: 2 + w.rng.IntN(3), spares: 1 + w.rng.IntN(2), nclients: 2 + w.rng.IntN(2), nprocs: 1 + w.rng.IntN(2),
		names: []string{"d", "e", "g", "a", "b", "c"}, dirNames: 3, deep: 3,
		mix:  [dos]int{doLookup: 10, doStat: 10, doList: 5, doCreate: 14, doMkdir: 7, doUnlink: 6, doRmdir: 3, doRename: 6, doLink: 2, doChmod: 3, doPin: 3, doMove: 2, doOpen: 2, doForget: 2},
		pace: pick(5*ms, 15*ms, 30*ms), things: int(pick(250, 500)), validity: pick(1500*ms, 3*second), revoke: pick(second, 2*second), grace: 240 * ms,
		linger: pick(0, 2*ms), segment: int(pick(4<<10, 32<<10)), mayXDEV: false,
		lateMsg: odds(0.002, 0.03), lateMap: odds(0.02, 0.3), slowDisk: odds(0.01, 0.1), slowAnswer: odds(0.02, 0.3), osdMapLag: pick(5*ms, second),
		awayMin: 20 * ms, awayMax: 2 * second,
		killJournal: odds(0, 0, 0.001, 0.004), killPeer: odds(0, 0.01), killSend: odds(0, 0, 0.0005), killBoth: odds(0, 0.3),
		calm: pick(700*ms, 2*second), powerOff: w.dice(0.3)}
	w.cache = []int64{64 << 20, 64 << 20, 64 << 20, 100 << 10, 100 << 10}[w.fate.IntN(5)]
	w.balance = w.fate.IntN(2) == 0                                        // besides the classes that lean towards it
	if s := w.opt.Seed; s%2 == 0 && w.cache > 1<<20 && w.opt.Faults == 0 { // with room for all, six names come in one part however they are divided
		w.dirSplit = 1 + int(s/2%3)
	}
	if w.opt.Seed/8%2 == 0 {
		w.balanceNames = 2
	}
	if s := w.opt.Seed; s/16%4 == 0 && w.opt.Faults == 0 {
		w.exportNames = 2 + int(s/64%7)
	}
	if s := w.opt.Seed; s/4%2 == 0 && w.opt.Faults == 0 {
		w.mix[doSums] = 5
	}
	// Damage may fail an asynchronous change after the program was answered, which no history can show.
	w.async = w.opt.Seed%7 < 2 && w.opt.ObjectErrors == 0 && w.opt.Faults == 0 && w.opt.Wrong == 0 && w.opt.Class != regionsClass.name
	if s := w.opt.Seed; w.opt.Faults == 0 && w.opt.Wrong == 0 && !w.opt.NoLease {
		w.follow, w.grantBatch = s/3%4 != 0, int(s/11%2)
	}
	for i := range w.weight {
		if w.dice(0.6) {
			w.weight[i] = 1 + w.rng.IntN(9)
		}
	}
	w.weight[bCrash] += 2
	w.weight[bPower] /= 3
	c := w.class()
	c.lean(w)
	w.res.Class = c.name
}

func (w *World) class() class {
	for _, c := range []class{regionsClass, delegatedClass, jobsClass, readsClass} {
		if w.opt.Class == c.name {
			return c
		}
	}
	i := slices.IndexFunc(classes, func(c class) bool { return c.name == w.opt.Class })
	if i < 0 {
		i = int(w.opt.Seed % uint64(len(classes)))
	}
	return classes[i]
}

// only leaves these bad things, each at least sometimes.
func (w *World) only(kinds ...int) {
	for i := range w.weight {
		if !slices.Contains(kinds, i) {
			w.weight[i] = 0
		} else {
			w.weight[i] += 2
		}
	}
}

// judgeErrno: what no order of things explains is wrong at once.
func (w *World) judgeErrno(r *record) {
	switch r.errno {
	case 0, eNOENT, eEXIST, eNOTDIR, eISDIR, eNOTEMPTY, eSTALE:
		return
	case eINVAL:
		if r.op == wire.OpRename || r.op == wire.OpSetxattr {
			return
		}
	case ePERM:
		if r.op == wire.OpLink {
			return
		}
	case eXDEV:
		if w.mayXDEV && (r.op == wire.OpRename || r.op == wire.OpLink) {
			w.res.XDEV++
			return
		}
	case eNODATA:
		if r.op == wire.OpGetvxattr { // what another rank has may have been taken for a directory
			return
		}
	case eBUSY, eMLINK, eE2BIG:
		if r.op == wire.OpSetxattr {
			return
		}
	}
	w.fail("errno %d answers %v", r.errno, r)
}
