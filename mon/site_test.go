package mon

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

const (
	diskBytes    = 8e12
	disksPerHost = 10
	copyRate     = 1e9 // bytes a second into an OSD, which fills one PG at a time
	objectBytes  = 4 << 20
	tick         = second / 10
)

// site runs the real leader, state and maps of a large cluster that is 70 % full. It plays the OSDs:
// they propose as primaries do, and copy at copyRate.
type site struct {
	tb     testing.TB
	rng    *rand.Rand
	l      *Leader
	s      State
	client *clustermap.OSDMap // follows by deltas
	now    int64

	bytes   map[wire.PGID]float64
	used    map[wire.OSDID]float64
	dead    map[wire.OSDID]bool
	moving  pgSet
	filled  map[wire.PGID]map[wire.OSDID]int64 // when each learner has everything
	busy    map[wire.OSDID]int64               // until
	changed int64                              // the time of the last epoch
	cost
	onEpoch func(*clustermap.OSDMap)
}

// cost is what happened since the last reset. Times are CPU times of the thread.
type cost struct {
	epochs, deltaBytes, changedPGs int
	copied                         float64
	surveys                        uint64 // in one step at most
	step, apply, applyDelta        time.Duration
	monitor                        time.Duration // all steps and applied changes
}

// timed returns the CPU time of f, and keeps the longest such time.
func timed(longest *time.Duration, f func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	clock := func() time.Duration {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
			panic(err)
		}
		return time.Duration(t.Nano())
	}
	start := clock()
	f()
	took := clock() - start
	*longest = max(*longest, took)
	return took
}

func siteBoot(id wire.OSDID, life int) wire.OSDBoot {
	return wire.OSDBoot{ID: id, UUID: wire.UUID{1, byte(id), byte(id >> 8)}, Instance: inst(wire.KindOSD, int(id), life),
		Addr: fmt.Sprintf("10.0.0.%d:%d", id/disksPerHost, 6800+id%disksPerHost), Host: fmt.Sprint("host", id/disksPerHost), Total: diskBytes}
}

func osdConn(id wire.OSDID) ConnID { return ConnID(id) + 1 }

func newSite(tb testing.TB, hosts int, pgs uint32) *site {
	c := &site{tb: tb, rng: rand.New(rand.NewPCG(1, 2)), s: Empty(), now: second, bytes: map[wire.PGID]float64{}, used: map[wire.OSDID]float64{},
		dead: map[wire.OSDID]bool{}, moving: pgSet{}, filled: map[wire.PGID]map[wire.OSDID]int64{}, busy: map[wire.OSDID]int64{}}
	changes := []Change{&Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: pgs / dataPerMetaPG, DataPGs: pgs, Adaptive: true}}
	for id := range wire.OSDID(hosts * disksPerHost) {
		changes = append(changes, &OSDBoot{OSDBoot: siteBoot(id, 1)})
	}
	for _, change := range append(changes, &PGCreate{Pool: MetaPool}, &PGCreate{Pool: DataPool}) {
		var err error
		if c.s, err = c.s.Apply(change); err != nil {
			tb.Fatal(err)
		}
	}
	mean := 0.7 * diskBytes * float64(hosts*disksPerHost) / 3 / float64(pgs)
	for _, pg := range c.s.OSD.PGIDs() {
		c.bytes[pg] = balanceFloor
		if pg.Pool == DataPool {
			c.bytes[pg] = mean * (1 + c.rng.NormFloat64()/math.Sqrt(mean/objectBytes))
		}
		c.account(pg, c.s.OSD.PGs[pg], 1)
	}
	set := Defaults()
	set.OSDSilence, set.FullPct, set.NearFullPct = math.MaxInt64, 200, 200 // CRUSH alone overfills some
	c.l, c.client = NewLeader(set, c.now, c.s, true), c.s.OSD
	c.report(c.s.OSD.PGIDs())
	return c
}

func (c *site) account(pg wire.PGID, cfg clustermap.PGConfig, sign float64) {
	for _, mb := range cfg.InSync {
		c.used[mb.ID] += sign * c.bytes[pg]
	}
}

func (c *site) step(ev Event) {
	var eff Effects
	surveys := c.l.index.surveys
	c.monitor += timed(&c.cost.step, func() { eff = c.l.Step(c.now, ev) })
	c.surveys = max(c.surveys, c.l.index.surveys-surveys)
	c.carryOut(eff)
}

// carryOut commits the proposals at once.
func (c *site) carryOut(eff Effects) {
	for _, p := range eff.Propose {
		old, err := c.s, error(nil)
		c.monitor += timed(&c.apply, func() { c.s, err = old.Apply(p.Change) })
		if c.s.OSD != old.OSD {
			c.publish(old.OSD)
		}
		c.step(Committed{ID: p.ID, State: c.s, Err: err})
	}
}

func (c *site) publish(old *clustermap.OSDMap) {
	m, changes := c.s.OSD, c.s.OSD.ChangesSince(old)
	delta := m.EncodeChanges(changes, wire.CurrentLevel)
	timed(&c.applyDelta, func() {
		var err error
		if c.client, err = c.client.ApplyDelta(delta); err != nil {
			c.tb.Fatal(err)
		}
	})
	c.epochs, c.deltaBytes, c.changedPGs, c.changed = c.epochs+1, c.deltaBytes+len(delta), c.changedPGs+len(changes.PGs), c.now
	if c.onEpoch != nil {
		c.onEpoch(c.client)
	}
	for _, pg := range changes.PGs {
		c.account(pg, old.PGs[pg], -1)
	}
	for _, pg := range changes.PGs {
		if _, was := old.PGs[pg]; !was {
			parent := wire.PGID{Pool: pg.Pool, Num: clustermap.SplitFrom(pg.Num, pg.Num)}
			c.bytes[parent] /= 2
			c.bytes[pg] = c.bytes[parent]
		}
	}
	for _, pg := range changes.PGs {
		c.account(pg, m.PGs[pg], 1)
	}
	look := changes.PGs
	for _, x := range changes.Excepted {
		look = append(look, pgAt(x))
	}
	if movesEverything(old, m, changes) {
		look = m.PGIDs()
	}
	for _, pg := range look {
		c.moving.set(pg, atRest(m, pg, m.PGs[pg]) != nil)
	}
}

// report sends the usage of all OSDs, and the sizes of some PGs.
func (c *site) report(pgs []wire.PGID) {
	stats := map[wire.OSDID][]wire.PGStat{}
	for _, pg := range pgs {
		primary := c.s.OSD.PGs[pg].Primary
		stats[primary] = append(stats[primary], wire.PGStat{PG: pg, Bytes: uint64(c.bytes[pg]), Objects: uint64(c.bytes[pg] / objectBytes)})
	}
	for _, id := range c.s.OSD.OSDIDs() {
		if o := c.s.OSD.OSDs[id]; !c.dead[id] {
			c.step(Message{From: osdConn(id), Peer: o.Instance, Level: wire.CurrentLevel, Msg: &wire.OSDStats{ID: id, Instance: o.Instance, Total: diskBytes, Used: uint64(c.used[id]), PGs: stats[id]}})
		}
	}
}

// propose does what the primary of a PG would: it names learners, and adds one that is filled.
func (c *site) propose(pg wire.PGID) {
	m := c.s.OSD
	cfg := m.PGs[pg]
	cas := &wire.PGCAS{PG: pg, Interval: cfg.Interval, From: cfg.Primary, Instance: m.OSDs[cfg.Primary].Instance}
	for _, mb := range cfg.Learners {
		if c.filled[pg] == nil {
			c.filled[pg] = map[wire.OSDID]int64{}
		}
		if c.filled[pg][mb.ID] == 0 {
			c.busy[mb.ID] = max(c.busy[mb.ID], c.now) + int64(c.bytes[pg]/copyRate*float64(second))
			c.filled[pg][mb.ID], c.copied = c.busy[mb.ID], c.copied+c.bytes[pg]
		}
		if c.filled[pg][mb.ID] <= c.now && cas.AddMembers == nil {
			cas.AddMembers = []wire.Member{mb}
		}
	}
	if len(cfg.Learners) == 0 {
		delete(c.filled, pg)
	}
	for _, id := range m.UpSet(pg) {
		if mb := member(m, id); !cfg.Has(mb) && !cfg.HasLearner(mb) && cas.AddMembers == nil {
			cas.AddLearners = append(cas.AddLearners, mb)
		}
	}
	if len(cas.AddMembers)+len(cas.AddLearners) > 0 && !c.dead[cfg.Primary] {
		c.step(Message{Msg: cas})
	}
}

// advance lets a tick pass, or half a minute while nothing is about to happen.
func (c *site) advance() {
	quiet := c.now-c.changed > 3*second && c.l.batcher.due > c.now+30*second && c.l.round == nil && len(c.l.index.unsurveyed) == 0
	c.now += tick
	if quiet {
		c.now += 30*second - tick
	}
	for _, pg := range c.moving.sorted() {
		if quiet || (c.now/tick+int64(c.s.OSD.PGs[pg].Primary))%10 == 0 { // each OSD once a second
			c.propose(pg)
		}
	}
	if quiet || c.now/tick%10 == 0 {
		var split []wire.PGID
		if len(c.l.pgStats) < len(c.bytes) {
			split = slices.DeleteFunc(c.s.OSD.PGIDs(), func(pg wire.PGID) bool { return c.l.pgStats[pg].Bytes == uint64(c.bytes[pg]) })
		}
		c.report(split)
	}
	c.step(Tick{})
}

// settle runs until nothing has moved or changed for the given time.
func (c *site) settle(calm int64) {
	c.changed = c.now
	for deadline := c.now + 30*24*3600*second; len(c.moving) > 0 || c.now-c.changed < calm; c.advance() {
		if c.now > deadline {
			c.tb.Fatalf("no rest after a month: %d PGs move", len(c.moving))
		}
	}
	if !c.client.Equal(c.s.OSD) {
		c.tb.Fatal("the deltas did not lead to the monitors' map")
	}
}

// fullAt is the percentage of the raw space that is used when the first OSD reaches 95 %.
func (c *site) fullAt() float64 {
	var sum, most float64
	for _, used := range c.used {
		sum, most = sum+used, max(most, used)
	}
	return 95 * sum / float64(len(c.used)) / most
}

// fail loses count OSDs until their data is restored elsewhere. One is reported in each tick.
func (c *site) fail(first wire.OSDID, count int) {
	end := first + wire.OSDID(count)
	for id := first; id < end; id++ {
		c.dead[id] = true
		c.step(Gone{From: osdConn(id)})
	}
	witness := c.s.OSD.OSDs[(end/disksPerHost+1)*disksPerHost]
	for id := first; id < end; id++ {
		c.step(Message{Peer: witness.Instance, Msg: &wire.OSDFailure{Reporter: witness.ID, Target: id, Instance: c.s.OSD.OSDs[id].Instance, Refused: true}})
		c.advance()
	}
	c.settle(c.l.set.OutAfter + 60*second)
}

// failAndReturn loses host 0 until its data is restored elsewhere, and then starts it again.
func (c *site) failAndReturn() {
	c.l.set.BalanceWait = 0
	c.fail(0, disksPerHost)
	c.boot(0, 1, 2)
}

// boot starts the OSDs of some hosts, one in each tick.
func (c *site) boot(firstHost, hosts, life int) {
	for id := wire.OSDID(firstHost * disksPerHost); int(id) < (firstHost+hosts)*disksPerHost; id++ {
		delete(c.dead, id)
		c.step(Message{From: osdConn(id), Msg: new(siteBoot(id, life))})
		c.advance()
	}
	c.settle(120 * second)
}

// grow adds a host, after which the pools double their PGs. It returns the bytes that were copied
// for each byte that the new host must get.
func (c *site) grow() float64 {
	hosts, pgs := len(c.s.OSD.OSDs)/disksPerHost, c.s.OSD.Pools[DataPool].PGNum
	c.s.Servers = &ServerTable{Grow: true}
	c.boot(hosts, 1, 1)
	if got := c.s.OSD.Pools[DataPool].PGNum; got != 2*pgs {
		c.tb.Fatalf("the pool grew from %d to %d PGs", pgs, got)
	}
	return c.copied / (0.7 * diskBytes * disksPerHost * float64(hosts) / float64(hosts+1))
}

func TestACloneDoesNotDisplaceALiveOSD(t *testing.T) {
	g := running(t)
	boot := func(want uint32) {
		t.Helper()
		g.boot(0, 1, 2)
		if got := g.sent[len(g.sent)-1].Msg.(*wire.OSDBooted); got.Errno != want {
			t.Fatalf("got %+v, want errno %d", got, want)
		}
	}
	boot(EAGAIN)
	g.pass(second, 0, 1, 2)
	boot(EEXIST)
	g.step(Gone{From: g.l.life(0).conn}) // a restart does not wait
	boot(0)
}
