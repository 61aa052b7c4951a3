package mon

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func automaticFleet(t *testing.T, daemons ...string) *mdsFleet {
	f := &mdsFleet{stage: running(t)}
	f.force(&FSRanks{N: 1, Auto: true})
	f.start(daemons...)
	f.run(5)
	return f
}

// work has every daemon report what set says, and then wants a number of ranks.
func (f *mdsFleet) work(seconds int, set func(*wire.MDSBeacon), ranks uint32) {
	f.t.Helper()
	for range seconds {
		for _, m := range f.daemons {
			m.Cores = max(m.Cores, 4)
			set(m)
		}
		f.run(1)
		f.step(Tick{})
	}
	if got := f.s.FS.MaxRanks; got != ranks {
		f.t.Fatalf("there are %d ranks, want %d", got, ranks)
	}
}

func allBusy(m *wire.MDSBeacon) { m.LoadPercent = 90 }
func allIdle(m *wire.MDSBeacon) { m.LoadPercent = 0 }

func onlyFirstBusy(m *wire.MDSBeacon) {
	allIdle(m)
	if m.Rank == 0 {
		allBusy(m)
	}
}

func TestRanksGrowWhileTheyHelpAndSurviveAServer(t *testing.T) {
	f := automaticFleet(t, "a", "a+2", "b", "b+2", "c", "c+2")
	f.work(8, allBusy, 1)
	f.work(1, allIdle, 1)
	f.work(8, allBusy, 1)
	f.work(60, onlyFirstBusy, 2)
	f.work(12, allBusy, 4)
	f.work(60, allBusy, 4)
	if got := f.l.overload(); !strings.Contains(got, "4 of 4 ranks are over 60 % busy") {
		t.Errorf("no advice in %s", got)
	}
}

func TestAnAdministratorsNumberOfRanksStays(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c")
	f.command("fs", "set", "ranks", "1")
	f.work(40, allBusy, 1)
	f.refuses(&FSRanks{N: 2, Auto: true, Why: "it crossed the command"}, "an administrator")
	f.command("fs", "set", "ranks", "auto")
	f.work(2, allBusy, 2)
}

func TestALastingLackOfCacheAddsARank(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c")
	missing := func(m *wire.MDSBeacon) { m.MissesCache, m.CachePercent = true, 100 }
	f.work(200, missing, 1)
	f.work(120, missing, 2)
}

func TestARankGoesAfterAnIdleDay(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c")
	f.work(15, allBusy, 2)
	f.work(60, allIdle, 2)
	f.l.mdss.demand.idle.since -= shrinkAfter
	f.work(2, allIdle, 1)
}

func TestRetirementTurnsRanksIntoStandbys(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c", "d")
	f.work(40, allBusy, 3)
	f.s.Servers = &ServerTable{Maintenance: []Maintenance{{Server: "a", Retirement: RetirementDraining}}}
	f.command("config", "set", "mds_balance", "false")
	f.work(2, allBusy, 2)
	f.command("config", "set", "mds_balance", "true")
	f.work(40, allBusy, 2)
}

func TestARankGoesAfterADayWithoutAStandby(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c")
	f.work(15, allBusy, 2)
	f.switchOff("c")
	f.work(60, allBusy, 2)
	f.l.mdss.demand.unprotected.since -= shrinkAfter
	f.work(2, allBusy, 1)
}

func TestServersWithSpareCoresGetAnotherMDS(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c")
	f.s.Servers = &ServerTable{}
	want := func(count string) {
		t.Helper()
		if got := f.s.Settings.Get(MDSPerServer); got != count {
			t.Fatalf("%s is %q, want %q", MDSPerServer, got, count)
		}
	}
	large := func(m *wire.MDSBeacon) { m.LoadPercent, m.Cores = 90, 64 }
	f.work(40, allBusy, 2)
	want("")
	f.work(40, large, 2)
	want("2")
	f.command("config", "set", MDSPerServer, "2")
	f.start("a+2", "b+2", "c+2")
	f.work(60, large, 4)
	want("2")
}

// onServers makes the daemons those of a cluster of servers.
func (f *mdsFleet) onServers(names ...string) {
	f.s.Servers = &ServerTable{}
	for _, name := range names {
		f.s.Servers.Servers = append(f.s.Servers.Servers, Server{Name: name})
	}
	f.l.state = f.s
}

func TestRanksThatNoServerIsMissingForShrinkSoon(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c", "d")
	f.onServers("a", "b", "c", "d")
	f.work(40, allBusy, 3)
	f.switchOff("d")
	f.work(100, allBusy, 3)
	f.onServers("a", "b", "c")
	f.work(70, allBusy, 2)
}

func TestServersRunMoreDaemonsWhileRanksLackOne(t *testing.T) {
	f := automaticFleet(t, "a", "b", "c", "d")
	f.onServers("a", "b", "c", "d")
	want := func(count int) {
		t.Helper()
		if got := f.s.daemonsPerServer(); got != count {
			t.Fatalf("%s is %d, want %d", MDSPerServer, got, count)
		}
	}
	halfBusy := func(m *wire.MDSBeacon) { m.LoadPercent = 40 }
	f.work(40, allBusy, 3)
	f.switchOff("c")
	f.switchOff("d")
	f.work(15, halfBusy, 3)
	want(2)
	f.start("a+2", "b+2")
	f.work(700, halfBusy, 3)
	want(2)
	f.start("c", "c+2", "d", "d+2")
	f.work(60, allBusy, 3) // four cores are too few for more ranks
	f.work(700, halfBusy, 3)
	want(1)
}
