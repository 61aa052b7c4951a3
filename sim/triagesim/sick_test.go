package triagesim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

var small = shape{hosts: 3, disks: 2}

type selection = func(*daemon) bool

func host(n int) selection { return func(d *daemon) bool { return d.host == n } }
func port(host, n int) selection {
	return func(d *daemon) bool { return d.host == host && d.port == n }
}
func nobody(*daemon) bool    { return false }
func everybody(*daemon) bool { return true }

func either(a, b selection) selection { return func(d *daemon) bool { return a(d) || b(d) } }

func towards(s selection) func(_, to *daemon) bool { return func(_, to *daemon) bool { return s(to) } }

func between(a, b selection) func(from, to *daemon) bool {
	return func(from, to *daemon) bool { return a(from) && b(to) || a(to) && b(from) }
}

func hung(s selection) fault {
	return fault{disk: func(d *daemon, sinceMs uint32) (disk wire.DiskState) {
		if s(d) {
			disk.WaitMs = sinceMs
		}
		return disk
	}}
}

func slow(s selection, bytesPerSecond uint64) fault {
	return fault{disk: func(d *daemon, _ uint32) wire.DiskState {
		if s(d) {
			return wire.DiskState{LatencyMs: 400, BytesPerSecond: bytesPerSecond}
		}
		return wire.DiskState{LatencyMs: 2}
	}}
}

// wantDown checks that exactly the selected OSDs are down, and that no other has ever been.
func (w *world) wantDown(down selection) {
	w.t.Helper()
	for _, d := range w.daemons {
		if up := w.state.OSD.OSDs[d.osd()].Up; d.port > 0 && (up == down(d) || up && w.downs[d.osd()] > 0) {
			w.t.Fatalf("osd.%d on host%d: up %v, marked down %d times; %+v", d.osd(), d.host, up, w.downs[d.osd()], w.findings())
		}
	}
}

// wantMembers checks that each PG has so many members, and that all of them are up.
func (w *world) wantMembers(least int) {
	w.t.Helper()
	for pg, cfg := range w.state.OSD.PGs {
		for _, mb := range cfg.InSync {
			if !w.state.OSD.IsUp(mb) || len(cfg.InSync) < least {
				w.t.Fatalf("pg %v: %+v", pg, cfg)
			}
		}
	}
}

func (w *world) wantFinding(kind triage.Kind, subject, obstacle string) {
	w.t.Helper()
	for _, f := range w.findings() {
		if f.Kind == kind && f.Subject == subject && strings.Contains(f.Obstacle, obstacle) && (obstacle == "") == (f.Obstacle == "") {
			return
		}
	}
	w.t.Fatalf("no %s of %s with obstacle %q in %+v", kind, subject, obstacle, w.findings())
}

// repair returns after how many seconds nothing is held against anybody, and checks that all is whole.
func (w *world) repair() (seconds int) {
	w.t.Helper()
	w.inject(fault{})
	clear(w.downs)
	for ; len(w.findings()) > 0 && seconds < 50; seconds++ {
		w.run(1)
	}
	w.run(10)
	w.wantDown(nobody)
	w.wantMembers(3)
	return seconds
}

func TestTheSickPartLeavesAndReturns(t *testing.T) {
	for _, size := range []shape{small, {hosts: 4, disks: 3}, {hosts: 100, disks: 10}} {
		w := newWorld(t, size)
		oneOSD := fmt.Sprintf("osd.%d on host2", 2*size.disks)
		for _, c := range []struct {
			name    string
			fault   fault
			sick    selection
			kind    triage.Kind
			subject string
		}{
			{"of a pair, the one without the rank", fault{silent: between(host(1), host(2))}, host(2), triage.Network, "host2"},
			{"the rank's port", fault{silent: towards(port(1, 0))}, port(1, 0), triage.Network, "mds.1 on host1"},
			{"closed ports", fault{silent: towards(host(0))}, host(0), triage.Network, "host0"},
			{"one port", fault{silent: towards(port(2, 1))}, port(2, 1), triage.Network, oneOSD},
			{"lossy link", fault{lossy: between(host(1), everybody)}, host(1), triage.Network, "host1"},
			{"hung disk", hung(port(2, 1)), port(2, 1), triage.HungDisk, oneOSD},
			{"slow disk", slow(port(2, 1), 0), port(2, 1), triage.SlowDisk, oneOSD},
		} {
			t.Logf("%d hosts: %s", size.hosts, c.name)
			w.inject(c.fault)
			w.run(12)
			w.wantDown(c.sick)
			w.wantMembers(2)
			w.wantFinding(c.kind, c.subject, "")
			if holder := w.state.FS.Ranks[0].Daemon; c.sick(w.byAddr[holder.Addr]) {
				t.Fatalf("the rank stays on %s", holder.Addr)
			}
			findings := w.findings()
			for _, d := range w.state.FS.Standbys {
				listed := slices.ContainsFunc(findings, func(f triage.Finding) bool { return slices.Contains(f.MDSAddrs, d.Addr) })
				if sick := c.sick(w.byAddr[d.Addr]); listed != sick {
					t.Fatalf("the standby at %s is sick: %v, and the findings are %+v", d.Addr, sick, findings)
				}
			}
			epoch := w.state.OSD.Epoch
			w.elect()
			w.run(12)
			if w.state.OSD.Epoch != epoch {
				t.Fatalf("a new leader makes %d changes", w.state.OSD.Epoch-epoch)
			}
			w.repair()
			w.elect()
			w.run(4)
		}
	}
}

func TestNothingChangesIfNoSinglePartIsAtFault(t *testing.T) {
	for name, f := range map[string]fault{
		"a lossy switch":  {lossy: towards(everybody)},
		"a silent switch": {silent: towards(everybody)},
		"all disks hang":  hung(everybody),
		"all are slow":    slow(everybody, 0),
		"one is loaded":   slow(port(1, 1), 20<<20),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, small)
			epoch := w.state.OSD.Epoch
			w.inject(f)
			w.run(60)
			if f.disk == nil {
				w.wantFinding(triage.Network, "the network", "no single server")
			}
			w.repair()
			if w.state.OSD.Epoch != epoch {
				t.Errorf("%d changes", w.state.OSD.Epoch-epoch)
			}
		})
	}
}

func TestAHardDiskMayPause(t *testing.T) {
	w := newWorld(t, shape{hosts: 3, disks: 2, class: "hdd"})
	w.inject(hung(port(1, 1)))
	w.run(7)
	w.wantDown(nobody)
	w.run(3)
	w.wantDown(port(1, 1))
}

func TestASecondHungDiskIsTakenOutToo(t *testing.T) {
	w := newWorld(t, shape{hosts: 12, disks: 1})
	w.inject(hung(host(3)))
	w.run(10)
	w.command("osd", "out", "3")
	w.fault = hung(either(host(3), host(4)))
	w.run(20)
	w.wantDown(either(host(3), host(4)))
	w.wantMembers(2)
}

func TestASlowDiskKeepsOtherDomainsInServiceUntilItsDataIsRebuilt(t *testing.T) {
	for _, coded := range []bool{false, true} {
		w := newWorld(t, shape{hosts: 12, disks: 1, coded: coded})
		w.inject(slow(host(3), 0))
		w.run(15)
		w.fault = slow(either(host(3), host(4)), 0)
		w.run(20)
		w.wantDown(host(3))
		w.wantFinding(triage.SlowDisk, "osd.4 on host4", "one failure domain")

		w.command("osd", "out", "3")
		w.run(20)
		if coded { // no primary of this world reports where its shards are
			w.wantDown(host(3))
			continue
		}
		w.wantDown(either(host(3), host(4)))
		w.wantMembers(2)
	}
}

func TestAQuarantineEndsWhenAPGNeedsTheServer(t *testing.T) {
	for _, size := range []shape{small, {hosts: 3, disks: 2, coded: true}} {
		w := newWorld(t, size)
		w.inject(slow(host(2), 0))
		w.run(15)
		w.wantDown(host(2))
		clear(w.downs)
		w.fault.dead = host(1)
		w.run(15)
		w.wantDown(host(1))
		w.wantMembers(2)
		w.wantFinding(triage.SlowDisk, "osd.4 on host2", "needs it")
	}
}

func TestEachRelapseDoublesTheProbation(t *testing.T) {
	w := newWorld(t, small)
	for _, want := range []int{10, 20, 40, 40} {
		w.inject(hung(port(2, 1)))
		w.run(10)
		if got := w.repair(); got < want || got > want+2 {
			t.Fatalf("back after %d s, want %d", got, want)
		}
	}
}

func TestADeadServerReturnsAtOnceUntilItIsUnsteady(t *testing.T) {
	w := newWorld(t, small)
	outage := func() {
		w.inject(fault{dead: host(2)})
		w.run(8)
		w.wantDown(host(2))
		w.inject(fault{})
		clear(w.downs)
		w.run(3)
	}
	for range 5 {
		outage()
		w.wantDown(nobody)
	}
	outage()
	w.wantDown(host(2))
	w.wantFinding(triage.Unsteady, "osd.4 on host2", "")
	w.repair()
}

// The hosts 0 to 2 have the monitors, and the leader misses the six hosts of a large rack.
func TestALeaderStaysIfTheOtherMonitorsMissTheSameHosts(t *testing.T) {
	inRack := func(d *daemon) bool { return d.host >= 3 }
	for name, c := range map[string]struct {
		fault
		yields bool
	}{
		"power cut":          {fault{dead: inRack}, false},
		"only it is cut off": {fault{unheard: inRack}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, shape{hosts: 9, disks: 1})
			for n := range 3 {
				w.apply(&mon.MonSet{Info: clustermap.MonInfo{Name: fmt.Sprint("host", n), Addr: fmt.Sprintf("10.0.0.%d:6789", n)}})
			}
			w.elect()
			w.run(10)
			w.inject(c.fault)
			w.run(7)
			if w.yielded != c.yields {
				t.Errorf("it has asked to yield: %v", w.yielded)
			}
		})
	}
}

func TestASickLeaderYieldsAndBlamesNobodyElse(t *testing.T) {
	for name, f := range map[string]fault{
		"deaf":  {dead: either(host(1), host(2))},
		"lossy": {lossy: between(host(0), everybody)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, small)
			holder := w.state.FS.Ranks[0].Daemon
			w.inject(f)
			w.run(6)
			if !w.yielded || w.state.FS.Ranks[0].Daemon != holder || w.downs[2]+w.downs[4] > 0 {
				t.Errorf("yielded: %v, rank on %s, marked down: %v", w.yielded, w.state.FS.Ranks[0].Daemon.Addr, w.downs)
			}
			w.run(30)
			w.yielded = false
			w.run(1)
			if !w.yielded {
				t.Error("it no longer asks to yield")
			}
		})
	}
}

func TestAClientConvictsNobody(t *testing.T) {
	w := newWorld(t, small)
	client := &daemon{instance: wire.Instance{Kind: wire.KindClient, Num: 1, Nonce: 1}, host: 9}
	for range 20 {
		w.send(client, &wire.ProbeReport{Addr: client.addr(), Links: []wire.LinkState{{Peer: w.daemons[1].instance, SilentMs: 9000}}})
		w.run(1)
	}
	w.wantDown(nobody)
}

func TestEveryPairOfHostsAndEveryPortIsProbed(t *testing.T) {
	w := newWorld(t, shape{hosts: 100, disks: 10})
	pairs, witnesses := map[[2]int]bool{}, map[string]int{}
	for _, d := range w.daemons {
		if len(d.plan) > 10 {
			t.Fatalf("%s probes %d peers", d.addr(), len(d.plan))
		}
		for _, target := range d.plan {
			pairs[[2]int{d.host, w.byAddr[target.Addr].host}] = true
			witnesses[target.Addr]++
		}
	}
	for _, d := range w.daemons {
		if witnesses[d.addr()] < 3 || len(pairs) != 100*99 {
			t.Fatalf("%s has %d witnesses; %d pairs are probed", d.addr(), witnesses[d.addr()], len(pairs))
		}
	}
}

// The primary may be the one that is behind, with the member's answers in its queue.
func TestAMemberThatPassesItsProbesIsDroppedLate(t *testing.T) {
	for want, f := range map[int]fault{30: {}, 120: slow(everybody, 20<<20)} {
		w := newWorld(t, small)
		w.inject(f)
		pg := w.state.OSD.PGIDs()[0]
		cfg := w.state.OSD.PGs[pg]
		primary := w.byAddr[w.state.OSD.OSDs[cfg.Primary].Addr]
		drop := &wire.PGCAS{PG: pg, Interval: cfg.Interval, From: cfg.Primary, Instance: primary.instance,
			DropMembers: cfg.InSync[1:2], Silent: true}
		seconds := 0
		for ; w.state.OSD.PGs[pg].Interval == cfg.Interval && seconds < 200; seconds++ {
			w.send(primary, drop)
			w.run(1)
		}
		if seconds != want+1 {
			t.Errorf("dropped after %d s, want %d", seconds-1, want)
		}
	}
}

func TestALeaderThatGetsNoLargePacketsYieldsAndDropsNobody(t *testing.T) {
	w := newWorld(t, shape{hosts: 3, disks: 1})
	w.inject(fault{silent: towards(host(0)), unheard: either(port(1, 1), port(2, 1))})
	w.run(5)
	for pg, cfg := range w.state.OSD.PGs {
		for _, id := range []wire.OSDID{1, 2} {
			if o := w.state.OSD.OSDs[id]; !o.Up || !cfg.Has(clustermap.Member{ID: id, UUID: o.UUID}) {
				t.Fatalf("pg %v has lost the healthy osd.%d: %+v", pg, id, cfg)
			}
		}
	}
	if !w.yielded {
		t.Error("it still leads")
	}
}

func TestASickHostDoesNotConvictAnOSDThatIsLateForANewLeader(t *testing.T) {
	w := newWorld(t, small)
	late, sick := w.byAddr["10.0.0.1:6801"], w.byAddr["10.0.0.2:6801"]
	w.inject(fault{silent: towards(host(2)), unheard: port(1, 1)})
	w.elect()
	for range 4 {
		w.send(sick, &wire.OSDFailure{Reporter: sick.osd(), Target: late.osd(), Instance: late.instance})
		w.run(1)
	}
	w.fault.unheard = nil
	w.run(10)
	w.wantDown(host(2))
	w.wantMembers(2)
}

// The heartbeats of such a host are small, so they pass, and no OSD complains.
func TestANewLeaderDoesNotWaitForAHostThatFailsItsProbes(t *testing.T) {
	w := newWorld(t, small)
	w.inject(fault{silent: towards(host(2))})
	w.faultAt -= 5 * second // the former leader took so long to yield
	w.fault.unheard = host(2)
	w.elect()
	w.run(3)
	w.wantDown(host(2))
}

func TestBadProbesAloneDoNotConvictAnOSDThatIsLateForANewLeader(t *testing.T) {
	for name, f := range map[string]fault{
		"another host cannot reach it": {silent: between(host(2), host(1))},
		"the switch loses packets":     {lossy: between(everybody, everybody)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, small)
			f.unheard = port(1, 1)
			w.inject(f)
			w.faultAt -= 5 * second
			w.elect()
			w.run(5)
			if late := w.byAddr["10.0.0.1:6801"].osd(); w.downs[late] != 0 {
				t.Errorf("osd.%d was marked down", late)
			}
		})
	}
}

// traffic has the selected hosts move so many MiB/s, and at their best 100.
func traffic(s selection, mib, probesMiB uint64) func(*daemon) wire.PortState {
	return func(d *daemon) wire.PortState {
		if !s(d) {
			return wire.PortState{}
		}
		return wire.PortState{BytesPerSecond: mib << 20, PeakBytesPerSecond: 100 << 20, ProbeBytesPerSecond: probesMiB << 20}
	}
}

func TestAFullPortIsNoBrokenLink(t *testing.T) {
	for name, c := range map[string]struct {
		fault fault
		down  selection
	}{
		"it carries its usual rate": {fault{lossy: towards(host(2)), port: traffic(host(2), 90, 0)}, nobody},
		"it carries little":         {fault{lossy: towards(host(2)), port: traffic(host(2), 10, 0)}, host(2)},
		"it carries only probes":    {fault{lossy: towards(host(2)), port: traffic(host(2), 30, 10)}, host(2)},
		"it is silent":              {fault{silent: towards(host(2)), port: traffic(host(2), 90, 0)}, host(2)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, small)
			w.inject(c.fault)
			w.run(30)
			w.wantDown(c.down)
		})
	}
}

func TestTheLoadOfOthersReleasesNobody(t *testing.T) {
	w := newWorld(t, small)
	w.inject(fault{lossy: between(host(2), everybody)})
	w.run(12)
	w.fault.port = traffic(either(host(0), host(1)), 90, 0)
	w.run(60)
	w.wantDown(host(2))
}

func TestTheMapDecidesTheClassOfADisk(t *testing.T) {
	w := newWorld(t, shape{hosts: 3, disks: 2, class: "ssd"})
	w.command("osd", "crush", "class", "2", "hdd")
	w.inject(hung(port(1, 1)))
	w.run(7)
	w.wantDown(nobody)
}

func TestQuarantineMayOnlyWarn(t *testing.T) {
	w := newWorld(t, small)
	w.noQuarantine = true
	w.elect()
	w.inject(hung(port(2, 1)))
	w.run(20)
	w.wantDown(nobody)
	w.wantFinding(triage.HungDisk, "osd.4 on host2", "the setting quarantine")
}

// The second server is unreachable before the first is back in any PG.
func TestTwoServersThatAreSickInTurn(t *testing.T) {
	w := newWorld(t, small)
	w.inject(fault{silent: towards(host(1))})
	w.run(12)
	w.wantDown(host(1))
	clear(w.downs)
	w.inject(fault{silent: towards(host(2))})
	w.run(25)
	w.wantDown(host(2))
	w.wantMembers(2)
}
