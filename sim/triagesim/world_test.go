package triagesim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

const (
	second         = int64(1e9)
	ticksPerSecond = 4
)

// shape is the size of a cluster. Host 0 has the leading monitor, and host 1 the rank.
type shape struct {
	hosts, disks int
	class        string
	coded        bool
}

// fault describes what is broken. The zero value is a healthy cluster.
type fault struct {
	silent func(from, to *daemon) bool
	lossy  func(from, to *daemon) bool
	disk   func(d *daemon, sinceMs uint32) wire.DiskState
	dead   func(d *daemon) bool
	port   func(d *daemon) wire.PortState
	// unheard daemons run, but their connection to the monitor is stuck.
	unheard func(d *daemon) bool
}

type daemon struct {
	instance wire.Instance
	host     int
	port     int   // 0 for an MDS
	phase    int64 // the tick of each second at which it reports
	plan     []wire.ProbeTarget
	planned  int // so many of them are of the last plan
}

func (d *daemon) addr() string    { return fmt.Sprintf("10.0.0.%d:%d", d.host, 6800+d.port) }
func (d *daemon) osd() wire.OSDID { return wire.OSDID(d.instance.Num) }

type world struct {
	shape
	t       *testing.T
	rng     *rand.Rand
	now     int64
	state   mon.State
	leader  *mon.Leader
	daemons []*daemon
	byAddr  map[string]*daemon
	fault   fault
	faultAt int64
	downs   map[wire.OSDID]int // how often each was marked down
	yielded bool

	noQuarantine bool
}

func newWorld(t *testing.T, s shape) *world {
	w := &world{shape: s, t: t, rng: rand.New(rand.NewPCG(seeds.First(t), 0)), now: second, state: mon.Empty(),
		byAddr: map[string]*daemon{}, downs: map[wire.OSDID]int{}}
	w.apply(&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 8, DataPGs: uint32(max(32, s.hosts/100*1024)), Adaptive: true})
	for host := range s.hosts {
		for port := range s.disks + 1 {
			d := &daemon{host: host, port: port, phase: w.rng.Int64N(ticksPerSecond)}
			d.instance = wire.Instance{Kind: wire.KindMDS, Num: uint32(host), Nonce: 1}
			if port > 0 {
				d.instance = wire.Instance{Kind: wire.KindOSD, Num: uint32(host*s.disks + port - 1), Nonce: 1}
				w.apply(&mon.OSDBoot{OSDBoot: *bootOf(d), Level: wire.CurrentLevel})
			}
			if port > 0 || host < 5 {
				w.daemons = append(w.daemons, d)
				w.byAddr[d.addr()] = d
			}
		}
	}
	w.apply(&mon.PGCreate{Pool: mon.MetaPool})
	w.apply(&mon.PGCreate{Pool: mon.DataPool})
	w.elect()
	w.speak(w.daemons[s.disks+1])
	w.run(4)
	if s.coded {
		w.command("pool", "set", "data", "ec", "2+1")
	}
	return w
}

func bootOf(d *daemon) *wire.OSDBoot {
	return &wire.OSDBoot{ID: d.osd(), UUID: wire.UUID{1, byte(d.host), byte(d.port)}, Instance: d.instance, Addr: d.addr(),
		Host: fmt.Sprint("host", d.host), Total: 1 << 40}
}

func (w *world) apply(c mon.Change) {
	var err error
	if w.state, err = w.state.Apply(c); err != nil {
		w.t.Fatal(err)
	}
}

// elect replaces the leader by one that knows only the maps.
func (w *world) elect() {
	set := mon.Defaults()
	set.BalanceWait = 0
	set.NoQuarantine = w.noQuarantine
	w.leader = mon.NewLeader(set, w.now, w.state, false)
	w.leader.SetAddr("10.0.0.0:6789")
}

// step commits at once, and returns the leader's last answer.
func (w *world) step(ev mon.Event) (answer wire.Message) {
	effects := w.leader.Step(w.now, ev)
	w.yielded = w.yielded || effects.Yield != ""
	for _, s := range effects.Send {
		answer = s.Msg
	}
	for _, p := range effects.Propose {
		next, err := w.state.Apply(p.Change)
		for id, o := range next.OSD.OSDs {
			if !o.Up && w.state.OSD.OSDs[id].Up {
				w.downs[id]++
			}
		}
		w.state = next
		if later := w.step(mon.Committed{ID: p.ID, State: next, Err: err}); later != nil {
			answer = later
		}
	}
	return answer
}

func (w *world) send(d *daemon, m wire.Message) wire.Message {
	if w.fault.unheard != nil && w.fault.unheard(d) {
		return nil
	}
	return w.step(mon.Message{From: mon.ConnID(1 + 100*d.host + d.port), Peer: d.instance, Msg: m, Level: wire.CurrentLevel})
}

func (w *world) command(words ...string) []byte {
	args, err := json.Marshal(words)
	reply, ok := w.step(mon.Message{Msg: &wire.MonCommand{Args: args}}).(*wire.MonCommandReply)
	if err != nil || !ok || reply.Errno != 0 {
		w.t.Fatalf("%s: %v, %+v", words, err, reply)
	}
	return reply.JSON
}

func (w *world) findings() (all []triage.Finding) {
	if err := json.Unmarshal(w.command("suspects"), &all); err != nil {
		w.t.Fatal(err)
	}
	return all
}

func (w *world) inject(f fault) {
	w.fault = f
	w.faultAt = w.now
}

func (w *world) isDead(d *daemon) bool { return w.fault.dead != nil && w.fault.dead(d) }

func (w *world) run(seconds int) {
	for range seconds {
		for tick := range int64(ticksPerSecond) {
			w.now += second / ticksPerSecond
			for _, d := range w.daemons {
				if d.phase == tick && !w.isDead(d) {
					w.speak(d)
				}
			}
			w.step(mon.Tick{})
		}
		for _, pg := range w.state.OSD.PGIDs() {
			w.propose(pg)
		}
	}
}

// speak sends what a daemon sends each second.
func (w *world) speak(d *daemon) {
	if w.state.OSD.IsBlocklisted(d.instance) {
		d.instance.Nonce++
	}
	report := &wire.ProbeReport{Name: fmt.Sprintf("%v.%d", d.instance.Kind, d.instance.Num), Addr: d.addr()}
	for _, target := range d.plan {
		report.Links = append(report.Links, w.probe(d, target))
	}
	if d.port > 0 && w.fault.disk != nil {
		report.Disk = w.fault.disk(d, uint32((w.now-w.faultAt)/1e6))
	}
	if w.fault.port != nil {
		report.Port = w.fault.port(d)
	}
	report.Disk.Class = w.class
	if plan, ok := w.send(d, report).(*wire.ProbePlan); ok {
		d.follow(plan)
	}
	switch {
	case d.port == 0:
		w.send(d, &wire.MDSBeacon{Name: report.Name, Instance: d.instance, Addr: d.addr(), Rank: wire.NoRank, Format: 99})
	case w.state.OSD.OSDs[d.osd()].Up:
		w.send(d, &wire.OSDStats{ID: d.osd(), Instance: d.instance, Total: 1 << 40})
	default:
		w.send(d, bootOf(d))
	}
}

// follow keeps the targets of the plan before for one more report.
func (d *daemon) follow(plan *wire.ProbePlan) {
	earlier := d.plan[:d.planned]
	d.plan = plan.Targets
	d.planned = len(d.plan)
	for _, target := range earlier {
		if !slices.Contains(d.plan, target) {
			d.plan = append(d.plan, target)
		}
	}
}

// probe lets a fault show on each link at another time: silence within a second, and loss within four.
func (w *world) probe(from *daemon, target wire.ProbeTarget) wire.LinkState {
	to := w.byAddr[target.Addr]
	state := wire.LinkState{Peer: target.Instance, Sent: 80}
	sinceMs := (w.now - w.faultAt) / 1e6
	lag := (from.phase*7 + to.phase*3 + int64(to.host)) % 5
	switch {
	case w.isDead(to) || w.fault.silent != nil && w.fault.silent(from, to):
		state.SilentMs = uint32(max(0, sinceMs-200*lag))
	case w.fault.lossy != nil && w.fault.lossy(from, to):
		state.Losses = uint32(min(3*sinceMs/(1000+750*lag), 8))
		state.Lost = 2 * state.Losses
	}
	return state
}

// propose does what a primary would: it drops the members that it cannot reach, and fills learners.
func (w *world) propose(pg wire.PGID) {
	m := w.state.OSD
	cfg := m.PGs[pg]
	primary := w.byAddr[m.OSDs[cfg.Primary].Addr]
	if primary == nil || w.isDead(primary) {
		return
	}
	cut := func(id wire.OSDID) bool {
		peer := w.byAddr[m.OSDs[id].Addr]
		return w.fault.silent != nil && peer != primary && (w.fault.silent(primary, peer) || w.fault.silent(peer, primary))
	}
	cas := &wire.PGCAS{PG: pg, Interval: cfg.Interval, From: cfg.Primary, Instance: primary.instance}
	if i := slices.IndexFunc(cfg.InSync, func(mb clustermap.Member) bool { return cut(mb.ID) }); i >= 0 && w.now-w.faultAt >= 3*second {
		cas.DropMembers = cfg.InSync[i : i+1]
		cas.Silent = true
	}
	stuck := slices.ContainsFunc(cfg.InSync, func(mb clustermap.Member) bool { return cut(mb.ID) })
	for _, id := range m.UpSet(pg) {
		switch mb := (clustermap.Member{ID: id, UUID: m.OSDs[id].UUID}); {
		case cfg.Has(mb) || cut(id) || stuck:
		case cfg.HasLearner(mb):
			cas.AddMembers = append(cas.AddMembers, mb)
		default:
			cas.AddLearners = append(cas.AddLearners, mb)
		}
	}
	if len(cas.DropMembers)+len(cas.AddMembers)+len(cas.AddLearners) > 0 {
		w.send(primary, cas)
	}
}
