// Package rebalance connects mds/balancer to the ranks. Each rank
// reports its load to the leader, which plans and asks the ranks to move their directories. Nothing
// moves without a recent report from every rank.
package rebalance

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/newdirs"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// Leader is the rank that plans.
	Leader wire.Rank = 0

	warmupIntervals = 3 // before the first report, so that a new rank does not look idle
	staleIntervals  = 3 // after which a report does not count
)

// Pins are the placements that take precedence over the balancer.
type Pins interface {
	Holds(in *cache.Inode) (why string)
	// Hashed reports whether an ephemeral pin has chosen its rank. Override ends that.
	Hashed(in *cache.Inode) bool
	Override(in *cache.Inode)
}

// Deps are the components below a Driver.
type Deps struct {
	*subtree.Locator
	Log        *mdlog.Log
	Peers      *output.Peers
	Load       *load.Tracker
	Migrator   migrate.Starter
	Pins       Pins
	Path       func(*cache.Inode) string
	OnLoads    func(loads []float64) // gets those of all ranks while this one is busy; may be nil
	Distribute func(dir wire.Ino, ranks []wire.Rank, why string, options migrate.Options, done func(errno.Code))
}

// Driver is one rank's part of balancing.
type Driver struct {
	Deps
	Planner *balancer.Balancer // only the leader's is used

	intervalNs  int64
	next        timer.Timer
	activeSince int64
	reports     map[wire.Rank]report
	minLoad     float64
	exports     exports
	placements  placements
	returns     returns
	misses      missMeter
	cold        []balancer.Move // for the cache, of the plan that is being carried out
	reportDue   bool            // when the loads are summed
}

type report struct {
	at   int64
	load balancer.Rank
}

// New returns a Driver that knows no loads.
func New(cfg balancer.Config, deps Deps) *Driver {
	return &Driver{Deps: deps, Planner: balancer.New(cfg), intervalNs: cfg.Interval, minLoad: cmp.Or(cfg.MinLoad, 0.25),
		reports: map[wire.Rank]report{},
		returns: returns{crossings: map[wire.Ino]*crossings{}},
		placements: placements{policy: newdirs.New(deps.Env.Rank), running: map[wire.Ino]bool{},
			busyUntil: map[wire.Rank]int64{}}}
}

// MinLoad is the load at which a rank counts as busy.
func (d *Driver) MinLoad() float64 { return d.minLoad }

// Run reports and plans once per interval, at an active rank. It reports whether requests may be ready.
func (d *Driver) Run() bool {
	now := d.Env.Now
	if now >= d.next.At() {
		d.Env.Timers.Set(&d.next, now+d.intervalNs)
		d.activeSince = cmp.Or(d.activeSince, now)
		d.reportDue = d.Env.Several() && now-d.activeSince >= warmupIntervals*d.intervalNs
		d.misses.note(d.Env, d.Cache)
		d.placements.policy.Tick(d.Env.Counts.Requests)
		d.Load.MaxHottest = d.reportSize()
		if d.reportDue || !d.Env.Several() { // it also forgets idle directories
			d.Load.Sum(d.Env)
		}
	}
	if !d.reportDue || d.Load.Summing() {
		return false
	}
	d.reportDue = false
	d.returnEntangled()
	d.returnIdle()
	d.send(Leader, d.lastSums())
	if d.Env.Rank == Leader {
		d.plan()
	}
	return true
}

// reportSize lets a busy rank name enough directories for all the others.
func (d *Driver) reportSize() int {
	if all, _ := d.Load.Total(d.Env.Now); !d.Env.Several() || all < d.minLoad {
		return wire.MaxLoadDirs
	}
	return max(2*wire.MaxLoadDirs, 8*int(d.Env.FSMap.MaxRanks))
}

func (d *Driver) plan() {
	d.warmMoved()
	loads, blocked := d.loads()
	if blocked == "" && d.Planner.On() {
		d.invitePlacements(loads)
	}
	moves := d.Planner.Look(balancer.Time{Mono: d.Env.Now, Wall: d.Env.Wall}, loads, blocked)
	if len(moves) > 0 {
		d.cold = nil
	}
	slices.SortStableFunc(moves, func(a, b balancer.Move) int { return cmp.Compare(a.Load, b.Load) }) // quick ones first
	for _, m := range moves {
		if m.ForCache {
			d.cold = append(d.cold, m)
		}
		if m.Over != nil {
			d.Env.Infof("balancer: names of %s are to be with %s: %s", m.Path, balancer.Ranks(m.Over), m.Why)
			d.send(m.From, &wire.SpreadDir{Ino: m.Ino, Over: m.Over, Why: m.Why})
		} else {
			d.Env.Infof("balancer: %s goes from rank %d to rank %d: %s", m.Path, m.From, m.To, m.Why)
			d.send(m.From, &wire.MoveDir{Ino: m.Ino, To: m.To, Why: m.Why})
		}
	}
}

// send treats the leader's own rank like any other.
func (d *Driver) send(to wire.Rank, msg wire.Message) {
	if to == d.Env.Rank {
		d.handle(to, msg, d.ended)
	} else {
		d.Peers.Send(to, 0, msg)
	}
}

// Handle takes another rank's message at an active rank.
func (d *Driver) Handle(from wire.Rank, msg wire.Message) {
	d.handle(from, msg, func(ino wire.Ino, e errno.Code) {
		d.Peers.Send(from, d.Log.End(), &wire.MoveEnded{Ino: ino, Errno: uint32(e)})
	})
}

func (d *Driver) handle(from wire.Rank, msg wire.Message, answer func(wire.Ino, errno.Code)) {
	switch msg := msg.(type) {
	case *wire.RankLoad:
		if len(msg.All) == 0 {
			d.reports[from] = report{d.Env.Now, decode(from, msg)}
		} else if from == Leader {
			d.onInvitation(msg.All)
		}
	case *wire.MoveDir:
		if msg.Warm {
			d.Open(msg.Ino, d.warm)
		} else if from == Leader {
			d.Open(msg.Ino, func(in *cache.Inode) { d.move(in, msg, func(e errno.Code) { answer(msg.Ino, e) }) })
		} else if d.Env.Rank == Leader {
			d.onProposal(from, msg)
		}
	case *wire.StopPlacing:
		d.placements.policy.Ban(msg.Dir)
	case *wire.SpreadDir:
		switch {
		case from != Leader:
		case len(msg.Over) == 0 || slices.Min(msg.Over) < 0 || uint32(slices.Max(msg.Over)) >= d.Env.FSMap.MaxRanks:
			answer(msg.Ino, errno.EINVAL) // there are fewer ranks by now
		default:
			d.Distribute(msg.Ino, msg.Over, msg.Why, d.options(), func(e errno.Code) { answer(msg.Ino, e) })
		}
	case *wire.MoveEnded:
		if _, planning := d.reports[Leader]; planning {
			d.ended(msg.Ino, errno.Code(msg.Errno))
		}
	}
}

func (d *Driver) ended(ino wire.Ino, e errno.Code) {
	why := ""
	if e != errno.OK {
		why = migrate.Explain(e)
		d.Env.Infof("balancer: %v stays: %s", ino, why)
	}
	for i := range d.cold {
		if d.cold[i].Ino == ino {
			d.cold[i].End = cmp.Or(why, "moved")
		}
	}
	d.Planner.Ended(d.Env.Now, ino, why)
}

func (d *Driver) move(in *cache.Inode, msg *wire.MoveDir, done func(errno.Code)) {
	switch {
	case in == nil:
		done(errno.ESTALE)
	case d.mustStay(in) != "": // since the report
		done(errno.EBUSY)
	default:
		d.Pins.Override(in)
		d.Export(migrate.Move{Ino: msg.Ino, To: msg.To, Why: msg.Why}, done)
	}
}
