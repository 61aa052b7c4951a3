package mon

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// withProgress returns a cluster whose monitors have heard that the log of osd.0 ends at 100.
func withProgress(t *testing.T, finalize *Finalize) *stage {
	g := running(t)
	g.l.propose(finalize, request{})
	g.wait = g.l.eff.Propose
	g.commit()
	g.reportLogged(100, nil)
	return g
}

func (g *stage) reportLogged(logged uint64, pgs []wire.PGStat) {
	o := g.s.OSD.OSDs[0]
	g.step(Message{From: 100, Peer: o.Instance, Msg: &wire.OSDStats{Instance: o.Instance, Logged: logged, PGs: pgs}})
	g.pass(2*minProgressWait, 1, 2)
}

func (g *stage) restartWith(storeN, life int, logged uint64) clustermap.OSD {
	g.t.Helper()
	g.step(Message{From: 100, Msg: &wire.OSDStopping{Instance: g.s.OSD.OSDs[0].Instance}})
	b := bootOf(0, storeN, life).OSDBoot
	b.Logged = logged
	g.step(Message{From: 100, Peer: b.Instance, Tid: 1, Msg: &b})
	o := g.s.OSD.OSDs[0]
	if o.Instance != b.Instance {
		g.t.Fatalf("osd.0 has not booted: %+v", o)
	}
	return o
}

func TestAnOSDThatBootsWithAShorterLogIsOlder(t *testing.T) {
	for name, c := range map[string]struct {
		finalize Finalize
		storeN   int
		logged   uint64
		older    bool
	}{
		"an image":               {Finalize{Level7: true}, 1, 99, true},
		"a restart":              {Finalize{Level7: true}, 1, 100, false},
		"a new disk":             {Finalize{Level7: true}, 2, 1, false},
		"an OSD of 0.6.0":        {Finalize{Level7: true}, 1, 0, false},
		"an unfinalized upgrade": {Finalize{Level4: true}, 1, 99, false},
	} {
		t.Run(name, func(t *testing.T) {
			g := withProgress(t, &c.finalize)
			stored, err := DecodeState(g.s.Encode())
			if err != nil {
				t.Fatal(err)
			}
			g.s, g.l = stored, NewLeader(Defaults(), g.now, stored, true)
			if o := g.restartWith(c.storeN, 2, c.logged); o.Older != c.older {
				t.Errorf("osd.0 is %+v", o)
			}
		})
	}
}

func TestABootIsComparedWithAReportThatIsNotRecordedYet(t *testing.T) {
	g := withProgress(t, &Finalize{Level7: true})
	o := g.s.OSD.OSDs[0]
	g.step(Message{From: 100, Peer: o.Instance, Msg: &wire.OSDStats{Instance: o.Instance, Logged: 200}})
	if !g.restartWith(1, 2, 150).Older {
		t.Error("the disk is not noticed")
	}
}

func TestADiskIsOlderUntilAllItsPGsAreCompared(t *testing.T) {
	g := withProgress(t, &Finalize{Level7: true})
	g.restartWith(1, 2, 50)
	g.reportLogged(200, nil)
	if !g.restartWith(1, 3, 200).Older {
		t.Fatal("a second restart ends the mark")
	}
	var pgs []wire.PGStat
	for pg, cfg := range g.s.OSD.PGs {
		pgs = append(pgs, wire.PGStat{PG: pg, Interval: cfg.Interval, State: "active"})
	}
	g.reportLogged(200, pgs[1:])
	if !g.s.OSD.OSDs[0].Older {
		t.Fatal("the mark ends before the last PG is active")
	}
	g.reportLogged(200, pgs)
	if g.s.OSD.OSDs[0].Older {
		t.Error("the mark lasts")
	}
}

func TestADiskStaysOlderWhileItsPGNeedsAMember(t *testing.T) {
	w := olderAndAlone(t)
	l := NewLeader(Defaults(), 0, w.s, true)
	for pg, cfg := range w.s.OSD.PGs {
		l.pgStats[pg] = wire.PGStat{PG: pg, Interval: cfg.Interval, State: "active"}
	}
	if l.hasComparedAll(mb(0, 1)) {
		t.Errorf("the mark ends with %+v", w.cfg())
	}
}

func TestAPartialCopyAnswersForNobody(t *testing.T) {
	w := olderAndAlone(t)
	w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared, c.Partial = []wire.Member{mb(2, 1)}, true }))
	if !w.cfg().NeedsFormer() || !w.s.OSD.MayLackWrites(w.cfg(), 1) {
		t.Errorf("the PG goes on in silence: %+v", w.cfg())
	}
}

func TestProgressCostsNoEpochAndNothingWhileIdle(t *testing.T) {
	g := withProgress(t, &Finalize{Level7: true})
	g.pass(Defaults().UsageEvery, 0, 1, 2)
	epoch := g.s.OSD.Epoch
	g.log = nil
	for _, logged := range []uint64{100, 101, 101} {
		g.reportLogged(logged, nil)
	}
	if got := strings.Join(g.log, ", "); got != "progress of 1 OSDs" || g.s.OSD.Epoch != epoch {
		t.Errorf("the changes are %q, and the epoch has gone from %d to %d", got, epoch, g.s.OSD.Epoch)
	}
}

// olderAndAlone returns a PG whose last member has come back with an older disk. osd.1 and then osd.2 have left it.
func olderAndAlone(t *testing.T) *world {
	w := lastMember(t, &Finalize{Level7: true})
	w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[0].Instance, Logged: 100}}})
	boot := bootOf(0, 1, 2)
	boot.Logged = 50
	w.do(boot)
	w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
	return w
}

func TestAnOlderDiskNeedsTheMemberThatLeftLast(t *testing.T) {
	for compared, stillNeeds := range map[int]bool{1: true, 2: false} {
		w := olderAndAlone(t)
		w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(compared, 1)} }))
		if w.cfg().NeedsFormer() != stillNeeds {
			t.Errorf("after a comparison with osd.%d: %+v", compared, w.cfg())
		}
	}
}

func TestAnOlderDiskNeedsARevivalOnceTheOtherCopiesAreGone(t *testing.T) {
	w := olderAndAlone(t)
	w.do(bootOf(1, 2, 2))
	w.do(bootOf(2, 2, 2))
	w.do(bootOf(0, 1, 3))
	w.wantAwaited()
	if !w.cfg().NeedsFormer() {
		t.Fatalf("the PG goes on in silence: %+v", w.cfg())
	}
	w.do(&PGRevive{PG: pg0, Interval: w.cfg().Interval, Heir: mb(0, 1), Salvaged: true})
	if w.cfg().NeedsFormer() {
		t.Errorf("after the revival: %+v", w.cfg())
	}
}

func TestAnOlderDiskNeedsMembersThatWereReplacedBeforeItsBoot(t *testing.T) {
	for _, logged := range []uint64{50, 100} {
		w := lastMember(t, &Finalize{Level7: true})
		w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[0].Instance, Logged: 100}}})
		w.do(bootOf(2, 2, 2))
		boot := bootOf(0, 1, 2)
		boot.Logged = logged
		w.do(boot)
		w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
		w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(1, 1)} }))
		if w.cfg().NeedsFormer() != (logged < 100) {
			t.Errorf("after a boot at %d: %+v", logged, w.cfg())
		}
	}
}

func TestAnOlderDiskNeedsAwaitedMembersThatAreGone(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
	w.do(bootOf(1, 2, 2))
	w.do(bootOf(2, 2, 2))
	cfg := w.cfg()
	kept := nextFormer(w.s.OSD, wire.PGID{Pool: MetaPool}, cfg, cfg.InSync)
	if len(kept) != 2 || kept[0].Since != 0 || kept[1].Since != 0 {
		t.Errorf("a PG that lacks replicas remembers %+v of %+v", kept, cfg.Former)
	}
}

func TestAnImageIsNoticedAfterItsOSDHasRunOnAnEmptyDisk(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	report := func(logged uint64) {
		w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[0].Instance, Logged: logged}}})
	}
	report(100)
	w.do(bootOf(0, 2, 2))
	report(7)
	image := bootOf(0, 1, 3)
	image.Logged = 50
	w.do(image)
	if !w.s.OSD.OSDs[0].Older {
		t.Error("the image passes for the current disk")
	}
}

func TestAPGWhoseReplicasAreAllOlderNeedsARevival(t *testing.T) {
	w := newWorld(t, 3)
	w.do(&Finalize{Level7: true})
	for id := range 3 {
		if w.cfg().NeedsFormer() {
			t.Fatalf("with %d older disks: %+v", id, w.cfg())
		}
		w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[wire.OSDID(id)].Instance, ID: wire.OSDID(id), Logged: 100}}})
		image := bootOf(id, 1, 2)
		image.Logged = 50
		w.do(image)
	}
	w.wantAwaited()
	if !w.cfg().NeedsFormer() {
		t.Errorf("the PG goes on in silence: %+v", w.cfg())
	}
}

func TestALongerImageOfAnAbandonedHistoryIsOlder(t *testing.T) {
	for _, hasTheMap := range []bool{false, true} {
		w := olderAndAlone(t)
		first := w.s.OSD.OSDs[0]
		w.do(&recordProgress{OSDs: []osdProgress{{Instance: first.Instance, Logged: 60, Compared: true}}})
		boot := bootOf(0, 1, 3)
		boot.Logged, boot.Saved = 90, first.BootEpoch-1
		if hasTheMap {
			boot.Saved++
		}
		w.do(boot)
		if o := w.s.OSD.OSDs[0]; o.Older == hasTheMap {
			t.Errorf("after a boot with the map of epoch %d: %+v", boot.Saved, o)
		}
	}
}

func TestAFormerMemberWithAnOlderDiskAnswersForNobody(t *testing.T) {
	w := olderAndAlone(t)
	w.do(bootOf(2, 1, 2))
	w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[2].Instance, ID: 2, Logged: 100}}})
	image := bootOf(2, 1, 3)
	image.Logged = 50
	w.do(image)
	w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(2, 1)} }))
	if !w.s.OSD.MayLackWrites(w.cfg(), 1) {
		t.Errorf("the member that left first passes for the newest: %+v", w.cfg())
	}
	w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(1, 1)} }))
	if !w.cfg().NeedsFormer() {
		t.Errorf("the PG goes on in silence: %+v", w.cfg())
	}
}

// bootFromImage has osd.0 return with less than it has reported, and mark its PG as its primary would.
func (w *world) bootFromImage() {
	w.do(&recordProgress{OSDs: []osdProgress{{Instance: w.s.OSD.OSDs[0].Instance, Logged: 100}}})
	boot := bootOf(0, 1, 9)
	boot.Logged = 50
	w.do(boot)
	w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
}

func (w *world) compareWith(id int) {
	w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(id, 1)} }))
}

func TestAnOlderDiskThatCouldWriteAloneNeedsARevival(t *testing.T) {
	minSize := func(n int) Change { return &PoolSet{Name: "meta", MinSize: n} }
	for name, c := range map[string]struct {
		changes []Change
		needs   bool
	}{
		"min_size stays":            {nil, false},
		"it is raised":              {[]Change{minSize(3)}, false},
		"it is lowered":             {[]Change{minSize(1)}, true},
		"it is lowered and raised":  {[]Change{minSize(1), minSize(2)}, true},
		"with a restart in between": {[]Change{minSize(1), bootOf(0, 1, 2), minSize(2)}, true},
		"with a restart afterwards": {[]Change{minSize(1), minSize(2), bootOf(0, 1, 2)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := lastMember(t, &Finalize{Level7: true})
			for _, change := range c.changes {
				w.do(change)
			}
			w.bootFromImage()
			w.compareWith(2)
			w.compareWith(1)
			if w.cfg().NeedsFormer() != c.needs {
				t.Errorf("after all former members were compared: %+v", w.cfg())
			}
		})
	}
}

func TestAnOlderDiskNeedsMoreThanAMemberThatLeftEarly(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	w.do(w.markAlone(wire.Version{Interval: 1, N: 9}))
	w.compareWith(2) // the PG forgets the only former member that had all writes
	w.bootFromImage()
	w.compareWith(1)
	if !w.cfg().NeedsFormer() {
		t.Errorf("the PG goes on in silence: %+v", w.cfg())
	}
}

func TestAnOlderDiskNeedsARevivalAfterItsAwaitedMembersWereReplaced(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
	w.do(bootOf(1, 2, 2))
	w.do(bootOf(2, 2, 2))
	w.do(bootOf(0, 1, 2))
	w.bootFromImage()
	if !w.cfg().NeedsFormer() {
		t.Errorf("the PG goes on in silence: %+v", w.cfg())
	}
}
