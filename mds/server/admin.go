package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Register adds the daemon's commands to the registry behind its admin socket.
func (d *Daemon) Register(reg *admin.Registry) {
	ask := func(fn func(r *mds.Rank, args json.RawMessage) (any, error)) admin.Func {
		return func(args json.RawMessage) (any, error) {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.rank == nil {
				return nil, errors.New("this daemon has no rank")
			}
			d.rank.Clock(now())
			return fn(d.rank, args)
		}
	}
	reg.Register("rank", func(json.RawMessage) (any, error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		st := map[string]any{"name": d.cfg.Name, "addr": d.self.Addr, "instance": d.self.Instance.String(), "rank": d.num,
			"state": d.state.String(), "lease_ms": (d.lease.Load() - now()) / 1e6, "shell": d.stats}
		if d.rank != nil {
			st["fs_epoch"] = d.rank.FSEpoch()
			st["core"] = d.rank.Counts()
			st["memory"] = d.rank.Memory()
			st["recovery"] = d.rank.RecoveryEstimate()
		}
		if f := d.standby.status(); f != nil {
			st["follows"] = f
		}
		return st, nil
	})
	reg.Register("subtrees", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.SubtreeLoads(), nil }))
	reg.Register("store-dirs", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.StoreDirs(), nil }))
	reg.Register("users", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.LargestUsers(), nil }))
	reg.Register("balance-turn", ask(func(r *mds.Rank, args json.RawMessage) (any, error) {
		on := word(args) == "on"
		if !r.TurnBalancer(on) {
			return nil, errors.New("rank 0 decides, and this daemon does not hold it")
		}
		return on, nil
	}))
	reg.Register("balance", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.BalanceState(), nil }))
	reg.Register("throttle", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.Throttling(), nil }))
	reg.Register("damage", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.Damage(), nil }))
	reg.Register("kept", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.Kept(), nil }))
	reg.Register("schedules", ask(func(r *mds.Rank, args json.RawMessage) (any, error) {
		after, err := strconv.ParseUint(cmp.Or(word(args), "0"), 0, 64)
		if err != nil {
			return nil, fmt.Errorf("the argument must be the inode number after which to go on: %w", err)
		}
		return r.Schedules(wire.Ino(after)), nil
	}))
	reg.Register("failing-schedules", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.FailingSchedules(), nil }))
	reg.Register("audit", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.AuditStatus(), nil }))
	reg.Register("audit-backlog", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.AuditBacklog() }))
	reg.Register("mirrors", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return r.Mirrors(), nil }))
	reg.Register("repaired", func(args json.RawMessage) (any, error) { return nil, d.passDirs(mds.Repaired, args) })
	reg.Register("damaged", func(args json.RawMessage) (any, error) { return nil, d.passDirs(mds.Damaged, args) })
	reg.Register("sessions", ask(func(r *mds.Rank, args json.RawMessage) (any, error) {
		if word(args) == "all" {
			return append(r.DumpSessions(), r.DumpAbsent()...), nil
		}
		return r.DumpSessions(), nil
	}))
	reg.Register("client-levels", ask(func(*mds.Rank, json.RawMessage) (any, error) { return d.clientLevels(), nil }))
	reg.Register("client-clocks", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return d.clientClocks(r), nil }))
	reg.Register("caps", ask(func(r *mds.Rank, args json.RawMessage) (any, error) { return r.DumpCaps(word(args)) }))
	reg.Register("locks", ask(func(_ *mds.Rank, args json.RawMessage) (any, error) { return d.dumpLocks(word(args)) }))
	reg.Register("why", ask(func(r *mds.Rank, args json.RawMessage) (any, error) { return d.waits(word(args)) }))
	reg.Register("long-waits", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) { return d.withState(r.LongWaits()), nil }))
	reg.Register("path", ask(func(r *mds.Rank, args json.RawMessage) (any, error) { return r.PathOfDir(word(args)) }))
	reg.Register("paths", ask(func(r *mds.Rank, args json.RawMessage) (any, error) {
		var names []string
		if err := json.Unmarshal(args, &names); err != nil {
			return nil, fmt.Errorf("the arguments must be inode numbers: %w", err)
		}
		return r.Paths(names), nil
	}))
	reg.Register("top", (&topService{d: d}).command)
	reg.Register("trace-on", ask(func(r *mds.Rank, args json.RawMessage) (any, error) {
		if err := r.TraceOn(word(args)); err != nil {
			return nil, err
		}
		d.traceRead = time.Now()
		return r.TraceRead(0), nil
	}))
	reg.Register("trace-read", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) {
		d.traceRead = time.Now()
		return r.TraceRead(4096), nil
	}))
	reg.Register("trace-off", ask(func(r *mds.Rank, _ json.RawMessage) (any, error) {
		b := r.TraceRead(1 << 20)
		r.TraceOff()
		return b, nil
	}))
	reg.Register("objects", func(json.RawMessage) (any, error) { return d.obj.Open(1000), nil })
	reg.Register("slow", func(json.RawMessage) (any, error) { return d.slow.Report(d.tuning.Load().slow), nil })
}

// passDirs passes on the numbers of the dirfrags that `capstan damage repair` rebuilds.
func (d *Daemon) passDirs(kind mds.EventKind, args json.RawMessage) error {
	var dirs []wire.Ino
	for number := range strings.FieldsSeq(word(args)) {
		ino, err := strconv.ParseUint(number, 0, 64)
		if err != nil {
			return fmt.Errorf("%q is not an inode number", number)
		}
		dirs = append(dirs, wire.Ino(ino))
	}
	d.enter(mds.Event{Kind: kind, Dirs: dirs})
	return nil
}

// word is the first argument: a JSON string, an array of them, or nothing.
func word(args json.RawMessage) string {
	var s string
	if json.Unmarshal(args, &s) == nil {
		return s
	}
	var l []string
	if json.Unmarshal(args, &l) == nil && len(l) > 0 {
		return l[0]
	}
	return ""
}

// Waits is what waits in a rank, and what the rank itself waits for.
type Waits struct {
	Daemon  string            `json:"daemon"`
	Rank    int32             `json:"rank"`
	State   string            `json:"state"`
	LeaseMs int64             `json:"lease_ms"` // of the rank itself, by its beacons; not positive: it may not answer
	Held    int               `json:"held"`     // messages that wait for that lease
	Journal mds.JournalInfo   `json:"journal"`
	Objects []objecter.OpenOp `json:"objects"` // operations that OSDs have not answered
	Waits   []mds.Wait        `json:"waits"`
}

// waits is called with mu held and a rank.
func (d *Daemon) waits(name string) (Waits, error) {
	if name == "" {
		return d.withState(d.rank.Why()), nil
	}
	list, err := d.rank.WhyOf(name)
	return d.withState(list), err
}

func (d *Daemon) withState(list []mds.Wait) Waits {
	return Waits{Daemon: "mds." + d.cfg.Name, Rank: int32(d.num), State: d.state.String(), LeaseMs: (d.lease.Load() - now()) / 1e6, Held: len(d.held),
		Journal: d.rank.Journal(), Objects: d.obj.Open(1000), Waits: list}
}

// Why lists what waits in the rank, and for whom: for tests that would hang otherwise.
func (d *Daemon) Why() []mds.Wait {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rank == nil {
		return nil
	}
	return d.rank.Why()
}

// Metrics is everything that /metrics shows of this daemon, at one moment.
type Metrics struct {
	State   string
	Rank    int32
	LeaseMs int64
	Held    int
	Shell   Stats
	Counts  mds.Counts
	Gauges  mds.Gauges
	Latency mds.Latency
	Journal watch.Hist // from handing a run out to its being durable
	Moves   uint64     // lock transitions
	Objects objecter.Stats
	Slow    uint64
	Load    float64 // part of a processor that requests take
	Balance balancer.Counts
	Freezes mds.FreezeCounts
	Steps   StepCosts
	Users   []mds.UserUsage

	Snapshots *mds.SnapshotCounts
}

// Metrics reads the counters.
func (d *Daemon) Metrics() (m Metrics) {
	m.Objects, m.Slow = d.obj.Stats(), d.slow.Total()
	d.mu.Lock()
	defer d.mu.Unlock()
	m.State, m.Rank, m.Held, m.Shell = d.state.String(), int32(d.num), len(d.held), d.stats
	m.LeaseMs, m.Journal, m.Steps = (d.lease.Load()-now())/1e6, d.journalTook, d.stepCosts
	if d.rank != nil {
		m.Counts, m.Gauges, m.Latency, m.Moves = d.rank.Counts(), d.rank.Gauges(), *d.rank.Latency(), d.rank.LockMoves()
		m.Load, m.Balance = d.rank.Load()
		m.Freezes, m.Users = d.rank.Freezes(), d.rank.LargestUsers()
		m.Snapshots = d.rank.SnapshotCounts()
	}
	return m
}

// slowLoop looks for requests that wait for longer than the knob slow_op allows, and logs those
// that have ended.
func (d *Daemon) slowLoop() {
	defer d.wg.Done()
	for {
		slow := d.tuning.Load().slow
		select {
		case <-time.After(min(max(cmp.Or(slow/4, time.Second), 20*time.Millisecond), time.Second)):
		case <-d.ctx.Done():
			return
		}
		if slow <= 0 {
			continue
		}
		d.mu.Lock()
		var list []mds.SlowOp
		if d.rank != nil && !d.ended {
			list = d.rank.FindSlow(now(), int64(slow))
			if !d.traceRead.IsZero() && time.Since(d.traceRead) > traceLimit {
				d.rank.TraceOff() // whoever read it has gone
				d.traceRead = time.Time{}
			}
		}
		d.mu.Unlock()
		for _, s := range list {
			d.late(watch.Slow{What: s.What, For: s.For, Ms: float64(s.TookNs) / 1e6, Stage: s.Stage, Owner: s.Owner})
		}
	}
}

func (d *Daemon) slowObjectOp(s objecter.SlowOp) {
	what := "read"
	if s.Writes {
		what = "write"
	}
	d.late(watch.Slow{What: fmt.Sprintf("%s of object %q in pg %v", what, s.Object, s.PG), For: "mds." + d.cfg.Name, Ms: float64(s.Took.Microseconds()) / 1000,
		Stage: "osd", Owner: fmt.Sprintf("osd.%d", s.OSD)})
}

// traceLimit is how long a trace stays on that nobody reads.
const traceLimit = 15 * time.Second

func (d *Daemon) late(s watch.Slow) {
	s.At = time.Now()
	d.slow.Add(s)
	d.log.Warn().Str("op", s.What).Str("for", s.For).Float64("ms", s.Ms).Str("stage", s.Stage).Str("owner", s.Owner).Msg("slow operation")
}
