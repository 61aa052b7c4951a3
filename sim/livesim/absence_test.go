package livesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit/witness"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/wire"
)

// settleTime is how long the old files rest.
const settleTime = 2 * time.Second

// busyLimit is how long a rank waits for a writer that renews its session.
const busyLimit = 5 * time.Minute

// clientFault is what happens to the writer.
type clientFault string

const (
	cutOff       clientFault = "cut"
	cutFromOSD   clientFault = "no-osd"
	cutFromOSDs  clientFault = "no-osds"
	cutFromRanks clientFault = "no-rank"
	cutFromMon   clientFault = "no-monitor"
	switchFails  clientFault = "switch" // no host reaches another
	crashes      clientFault = "crash"  // its last messages reach the OSDs, but no rank
)

// serverFault is what happens in the cluster meanwhile.
type serverFault string

const (
	failover   serverFault = "failover"
	migration  serverFault = "migration"
	osdRestart serverFault = "osd-restart"
	blackout   serverFault = "blackout"
	rolling    serverFault = "roll" // the journal forgets what it had
)

// absence is a fault of a client that writes, and what happens while it lasts.
type absence struct {
	client     clientFault
	lasts      time.Duration
	servers    []serverFault
	visit      witness.Visit
	visitAfter time.Duration
	aged       bool // the writer's older files have left the journal
	cold       bool // the rank has restarted since they were written, with an empty cache
}

func (a absence) String() string {
	text := fmt.Sprintf("%s,%v,%s", a.client, a.lasts, a.visit)
	for _, f := range a.servers {
		text += "," + string(f)
	}
	if a.aged {
		text += ",aged"
	}
	if a.cold {
		text += ",cold"
	}
	return text
}

// waitedFor reports whether the writer renews its session, and is back before a visitor's wait ends.
func (a absence) waitedFor() bool {
	return (a.client == cutFromOSD || a.client == cutFromOSDs) && a.lasts < busyLimit-streamTimeout
}

func drawAbsence(rng *rand.Rand) absence {
	a := absence{
		client: pick(rng, []clientFault{cutOff, cutOff, cutFromOSD, cutFromOSDs, cutFromRanks, cutFromMon, switchFails, crashes, crashes}),
		lasts:  witness.Around(rng, append([]time.Duration{witness.SessionExpiry}, witness.ShortTimeouts...)...),
		visit:  pick(rng, []witness.Visit{witness.NoVisit, witness.Read, witness.Snapshot, witness.Change}),
		cold:   rng.IntN(3) == 0,
		aged:   rng.IntN(2) == 0,
	}
	a.visitAfter = upTo(rng, pick(rng, []time.Duration{time.Second, a.lasts}))
	for range rng.IntN(4) {
		a.servers = append(a.servers, pick(rng, []serverFault{failover, failover, migration, osdRestart, blackout, rolling}))
	}
	return a
}

func TestAbsences(t *testing.T) {
	for _, a := range []absence{
		{client: cutOff, lasts: 17 * time.Second, visit: witness.NoVisit},
		{client: switchFails, lasts: 12 * time.Second, visit: witness.NoVisit},
		{client: crashes, lasts: 20 * time.Second, visit: witness.NoVisit, servers: []serverFault{failover}, aged: true},
		{client: cutOff, lasts: 9 * time.Second, visit: witness.NoVisit, servers: []serverFault{failover}, aged: true},
		{client: cutOff, lasts: time.Minute, visit: witness.NoVisit, servers: []serverFault{failover, migration, failover}},
		{client: cutFromOSDs, lasts: 30 * time.Second, visit: witness.Read},
		{client: cutOff, lasts: 25 * time.Second, visit: witness.Read},
		{client: cutOff, lasts: 25 * time.Second, visit: witness.Snapshot},
		{client: cutOff, lasts: 25 * time.Second, visit: witness.Change},
		{client: cutOff, lasts: 40 * time.Second, visit: witness.Snapshot, visitAfter: 30 * time.Second, servers: []serverFault{failover}},
		{client: cutOff, lasts: 305 * time.Second, visit: witness.NoVisit},
	} {
		t.Run(a.String(), func(t *testing.T) { a.run(t, rand.New(rand.NewPCG(1, 0))) })
	}
}

func TestDrawnAbsences(t *testing.T) {
	for _, seed := range seedList(t, 2) {
		rng := rand.New(rand.NewPCG(seed, 0))
		a := drawAbsence(rng)
		if !t.Run(fmt.Sprint(seed, ",", a), func(t *testing.T) { a.run(t, rng) }) {
			t.Logf("repeat with: CAPSTAN_LOG=info CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1 go test -run %s ./sim/livesim", seed, t.Name())
		}
	}
}

func (a absence) run(t *testing.T, rng *rand.Rand) {
	warm := !a.aged && !a.cold && rng.IntN(2) == 0
	configure := func(cfg *mdsserver.Config) {
		cfg.RecoveryBudget = time.Second // for a journal that is quick to roll
		cfg.StandbyReplay = warm
	}
	simulateConfigured(t, configure, func(c *cluster) {
		s := &scene{cluster: c, absence: a, rng: rng}
		s.prepare()
		s.play()
		s.judge()
	})
}

// scene is one run of an absence.
type scene struct {
	*cluster
	absence
	rng                       *rand.Rand
	writer, visitor, operator *user
	files                     *witness.Files
	rank                      wire.Rank // of the files
}

func (s *scene) prepare() {
	for _, f := range s.servers {
		if f == migration {
			s.command("fs", "set", "ranks", "2")
		}
	}
	s.writer = s.mount()
	s.visitor = s.mount()
	s.operator = s.mount()
	s.must(errors.Join(s.operator.mkdir("w"), s.operator.mkdir("w/filler")))
	var err error
	s.files, err = witness.Write(mountOf{s.writer.as(2)}, mountOf{s.writer}, "w")
	s.must(err)
	time.Sleep(settleTime)
	if s.aged {
		s.inject(rolling)
	}
	if s.cold {
		s.inject(failover)
	}
	s.must(s.operator.mkdir("w/other")) // so the writer has no delegation above its folders
	s.must(s.files.Resume())
	time.Sleep(upTo(s.rng, 50*time.Millisecond))
}

func (s *scene) play() {
	var work sync.WaitGroup
	defer work.Wait()
	osd := fmt.Sprint("osd.", s.rng.IntN(len(s.disks)))
	s.setAway(osd, true)
	work.Go(func() {
		time.Sleep(s.lasts)
		s.setAway(osd, false)
	})
	s.files.Work(&work, 10*time.Millisecond)
	time.Sleep(200 * time.Millisecond)
	if s.client == crashes {
		s.writer.kill()
	}
	work.Go(func() {
		time.Sleep(s.visitAfter)
		s.files.Receive(mountOf{s.visitor}, s.visit)
	})
	for _, f := range s.servers {
		s.inject(f)
		time.Sleep(s.lasts / time.Duration(len(s.servers)))
	}
}

func (s *scene) judge() {
	fate := witness.Fate{Crashed: s.client == crashes, WaitedFor: s.waitedFor()}
	if !fate.Crashed {
		err := s.writer.sync()
		time.Sleep(10 * time.Second) // its report reaches the monitors
		for _, l := range s.writer.Losses().Losses {
			fate.Losses = append(fate.Losses, witness.Loss{Path: l.Path, What: l.What, Cause: l.Cause})
		}
		if fate.Losses == nil {
			s.must(err)
		}
	}
	s.must(errors.Join(s.files.Judge(mountOf{s.mount()}, fate), fate.CheckEvents(string(s.command("events", "{}")))))
}

func (s *scene) setAway(osd string, away bool) {
	switch s.client {
	case cutOff:
		s.writer.setCut(away)
	case cutFromOSD:
		s.net.setSevered(s.writer.host, []string{osd}, away)
	case cutFromOSDs:
		s.net.setSevered(s.writer.host, []string{"osd.0", "osd.1", "osd.2"}, away)
	case cutFromRanks, crashes:
		s.net.setSevered(s.writer.host, []string{"mds.a", "mds.b"}, away)
	case cutFromMon:
		s.net.setSevered(s.writer.host, []string{"mon.a"}, away)
	case switchFails:
		for _, name := range daemons {
			s.net.setCut(name, away)
		}
	}
}

func (s *scene) inject(f serverFault) {
	switch f {
	case failover:
		s.restartTogether(s.holderOf(s.rank))
	case migration:
		s.rank = 1 - s.rank
		s.must(s.operator.setxattr("w", "ceph.dir.pin", fmt.Sprintf("%d", s.rank)))
	case osdRestart:
		s.restartTogether(fmt.Sprint("osd.", s.rng.IntN(len(s.disks))))
	case blackout:
		s.restartTogether(daemons...)
	case rolling:
		s.must(witness.RollJournal(mountOf{s.operator}, "w/filler"))
		time.Sleep(time.Second) // the rank trims its journal
	}
}

func (c *cluster) restartTogether(names ...string) {
	for _, name := range names {
		c.kill(name)
	}
	var started sync.WaitGroup
	for _, name := range names {
		started.Go(func() { c.start(name) })
	}
	started.Wait()
}
