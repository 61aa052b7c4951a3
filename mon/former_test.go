package mon

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// lastMember returns a cluster in which osd.1 and then osd.2 have left the PG.
func lastMember(t *testing.T, finalize *Finalize) *world {
	w := newWorld(t, 3)
	w.do(finalize)
	for _, id := range []int{1, 2} {
		w.do(w.cas(id, func(c *wire.PGCAS) { c.DropMembers = []wire.Member{mb(id, 1)} }))
	}
	return w
}

func (w *world) markAlone(last wire.Version) *PGCAS {
	return w.cas(0, func(c *wire.PGCAS) { c.Alone = &last })
}

func (w *world) wantAwaited(ids ...wire.OSDID) {
	w.t.Helper()
	var got []wire.OSDID
	for _, f := range w.s.OSD.Awaited(w.cfg()) {
		got = append(got, f.Member.ID)
	}
	if !slices.Equal(got, ids) {
		w.t.Fatalf("the PG awaits %v, want %v: %+v", got, ids, w.cfg())
	}
}

func TestAnUnconfirmedPGAwaitsItsFormerMembers(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	w.wantAwaited()
	last := wire.Version{Interval: 1, N: 7}
	w.refuses(EPERM, w.cas(1, func(c *wire.PGCAS) { c.Alone = &last }))
	w.do(w.markAlone(last))
	w.wantAwaited(1, 2)
	if f := w.cfg().Former[0]; f.Had != last || f.Since != w.cfg().Interval {
		t.Errorf("the mark is %+v in interval %d", f, w.cfg().Interval)
	}
	w.refuses(EINVAL, w.markAlone(wire.Version{Interval: 5, N: 9})) // later writes must not raise it

	w.do(bootOf(0, 1, 2))
	w.wantAwaited(1, 2)
	w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(1, 1)} }))
	w.wantAwaited(2)
	w.do(bootOf(2, 2, 2))
	w.wantAwaited()
}

func TestNoServerIsRemovedWithAnAwaitedOSD(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
	l := &Leader{state: w.s}
	if l.checkNotAwaited([]wire.OSDID{0}) != nil || l.checkNotAwaited([]wire.OSDID{0, 2}) == nil {
		t.Error("only the disks of osd.1 and osd.2 may have a newer copy")
	}
}

func TestFormerMembersAreForgottenOnceThePGIsWhole(t *testing.T) {
	w := lastMember(t, &Finalize{Level7: true})
	for _, id := range []int{1, 2} {
		member := []wire.Member{mb(id, 1)}
		w.do(w.cas(id, func(c *wire.PGCAS) { c.AddLearners = member }))
		w.do(w.cas(int(w.cfg().Primary), func(c *wire.PGCAS) { c.AddMembers = member }))
	}
	if w.cfg().Former != nil {
		t.Errorf("%+v", w.cfg())
	}
}

func TestOlderReleasesGetNoFormerMembersAndNoRefusals(t *testing.T) {
	if cfg := lastMember(t, &Finalize{Level4: true}).cfg(); cfg.Former != nil {
		t.Errorf("monitors of 0.6.0 may still run, and the map has %+v", cfg)
	}
	w := lastMember(t, &Finalize{Level7: true})
	before := w.s.OSD
	w.do(w.markAlone(wire.Version{}))
	w.do(&NoteOSD{OSDNote: wire.OSDNote{ID: 2, Refuses: &wire.SeenInMap{Epoch: 1000}}})
	m := w.s.OSD
	whole, err := clustermap.DecodeOSDMap(m.EncodeFor(wire.Level6))
	if err != nil {
		t.Fatal(err)
	}
	changed, err := before.ApplyDelta(m.EncodeChanges(m.ChangesSince(before), wire.Level6))
	if err != nil {
		t.Fatal(err)
	}
	for _, old := range []*clustermap.OSDMap{whole, changed} {
		if old.PGs[pg0].Former != nil || old.Refusers() != nil {
			t.Errorf("a peer of 0.6.0 gets %+v and %v", old.PGs[pg0], old.Refusers())
		}
	}
}

func TestARefusalCountsOnlyIfTheMapLacksWhatTheOSDHasSeen(t *testing.T) {
	w := newWorld(t, 3)
	w.down(2)
	refusal := func(interval uint64) *NoteOSD {
		return &NoteOSD{OSDNote: wire.OSDNote{ID: 2, Refuses: &wire.SeenInMap{PG: pg0, Interval: interval}}}
	}
	w.do(refusal(w.cfg().Interval))
	if w.s.OSD.Refusers() != nil {
		t.Fatal("an OSD that has only met a deposed leader stops the cluster")
	}
	w.do(refusal(w.cfg().Interval + 1))
	if !slices.Equal(w.s.OSD.Refusers(), []wire.OSDID{2}) {
		t.Fatal("the refusal is not recorded")
	}
	w.refuses(EPERM, bootOf(2, 1, 2))
	w.do(bootOf(2, 2, 2))
	if w.s.OSD.Refusers() != nil {
		t.Error("the refusal outlasts the disk")
	}
}

// codeData gives the PG's pool the profile 2+1.
func (w *world) codeData() {
	m := w.s.OSD.Clone()
	pool := m.Pools[pg0.Pool]
	pool.Coding = clustermap.Coding{K: 2, M: 1}
	m.Pools[pg0.Pool] = pool
	w.s.OSD = m
}

func TestAPGIsRewoundWhenACopyIsGivenUpUnseen(t *testing.T) {
	boot := func(w *world, id, store int) {
		c := bootOf(id, store, 2)
		c.Level = wire.Level7
		w.do(c)
	}
	for name, giveUp := range map[string]func(*world){
		"removed": func(w *world) {
			w.s.OSD = w.s.OSD.Clone()
			for pg := range w.s.OSD.PGs { // the other PGs have let it go too
				w.s.OSD.PGs[pg] = w.cfg()
			}
			w.do(&OSDRemove{ID: 2})
		},
		"replaced": func(w *world) { boot(w, 2, 2) },
		"readmitted": func(w *world) {
			w.do(&NoteOSD{OSDNote: wire.OSDNote{ID: 2, Refuses: &wire.SeenInMap{Epoch: 500, MadeBy: 7}}})
			w.do(&osdReadmit{ID: 2})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := lastMember(t, &Finalize{Level7: true})
			w.codeData()
			w.do(w.markAlone(wire.Version{Interval: 1, N: 7}))
			w.down(2)
			w.do(w.cas(0, func(c *wire.PGCAS) { c.Compared = []wire.Member{mb(1, 1)} }))
			if r := w.s.OSD.LastRewind(pg0); r.Interval != 0 {
				t.Fatalf("a comparison has rewound the PG: %+v", r)
			}
			giveUp(w)
			first := w.s.OSD.LastRewind(pg0)
			boot(w, 0, 1)
			if r := w.s.OSD.LastRewind(pg0); first.Interval == 0 || r != first || w.cfg().Rewound != r.Interval {
				t.Errorf("the rewind is %+v, and in the next interval %+v", first, r)
			}
			if old, err := clustermap.DecodeOSDMap(w.s.OSD.EncodeFor(wire.Level6)); err != nil || old.PGs[pg0].Rewound != 0 {
				t.Errorf("a peer of 0.6.0 gets the mark: %v", err)
			}
		})
	}
}
