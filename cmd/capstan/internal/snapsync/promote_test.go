package snapsync

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func mustPromote(t *testing.T, dir string) Promotion {
	t.Helper()
	p, err := newCopier(t).Promote(t.Context(), dir)
	treetest.Must(t, err)
	return p
}

func reversed(m *Mirror) *Mirror {
	return &Mirror{Copier: m.Copier, Source: m.Target, Target: m.Source, Keep: m.Keep, KeepIsDefault: true}
}

func TestThereAndBackTwice(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	m := newMirror(t, files{"large": large, "paper": "old"})
	mustRound(t, m)
	for _, work := range []string{"first", "second", "third", "fourth"} {
		back := reversed(m)
		expectRefusal(t, back, "the source is its mirror")
		clustertest.Write(t, m.Source, files{"unsent": work})
		clustertest.Write(t, m.Target, files{"torn": work})
		p := mustPromote(t, m.Target)
		clustertest.Write(t, m.Target, files{"paper": work})
		if again := mustPromote(t, m.Target); again.Already == "" || p.Already != "" {
			t.Errorf("the promotions are %+v and %+v", p, again)
		}
		expectRefusal(t, m, "has been promoted")

		s := mustRound(t, back)
		if s.Bytes > 100 {
			t.Errorf("the way back has written %d bytes", s.Bytes)
		}
		expectRefusal(t, m, "the source is its mirror")
		clustertest.Expect(t, m.Source, files{"large": large, "paper": work})
		for _, kept := range []string{s.UndoneIn + "/unsent", p.UndoneIn + "/torn"} {
			if data, err := os.ReadFile(kept); string(data) != work {
				t.Errorf("%s has %q, %v", kept, data, err)
			}
		}
		m = back
	}
}

// tidy deletes the snapshots that restores and promotions have taken.
func tidy(t *testing.T, dir string) {
	t.Helper()
	list, err := List(dir, "")
	treetest.Must(t, err)
	for _, s := range list {
		if mirrorname.Promotes(s.Name) {
			treetest.Must(t, os.Remove(s.Path))
		}
	}
}

func TestNoWayOfSwitchingLetsTheMirrorUndoWork(t *testing.T) {
	for name, switchOver := range map[string]func(*testing.T, *Mirror, Status){
		"restore": func(t *testing.T, _ *Mirror, s Status) {
			treetest.Must(t, os.Remove(mustRestore(t, s.Snapshot).Before))
		},
		"restore of an own snapshot": func(t *testing.T, m *Mirror, _ Status) {
			mustRestore(t, clustertest.Snapshot(t, m.Target, "monday"))
			tidy(t, m.Target)
		},
		"restore from above": func(t *testing.T, m *Mirror, _ Status) {
			mustRestore(t, clustertest.Snapshot(t, filepath.Dir(m.Target), "monday")+"/target")
		},
		"deleted promotion": func(t *testing.T, m *Mirror, _ Status) {
			mustPromote(t, m.Target)
			tidy(t, m.Target)
		},
		"restore of 0.3.0": func(t *testing.T, m *Mirror, _ Status) {
			clustertest.Snapshot(t, m.Target, stamped(mirrorname.BeforeRestore))
		},
		"deleted snapshots": func(t *testing.T, _ *Mirror, s Status) { treetest.Must(t, os.Remove(s.Snapshot)) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMirror(t, earlier)
			switchOver(t, m, mustRound(t, m))
			rework(t, m.Target)
			expectRefusal(t, m, "--overwrite")
			clustertest.Expect(t, m.Target, later)

			m.Overwrite = true
			clustertest.Expect(t, mustRound(t, m).UndoneIn, later)
			m.Overwrite = false
			mustRound(t, m)
			clustertest.Expect(t, m.Target, earlier)
		})
	}
}

func TestOnlyATargetIsPromoted(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Source)
	_, err := newCopier(t).Promote(t.Context(), m.Source)
	errtest.Contains(t, err, "no mirror has completed a round")
	clustertest.Expect(t, m.Source, later)
}

func TestSchedulesRunOnlyInTheLiveTree(t *testing.T) {
	m := newMirror(t, files{"home/": "", "ended/": ""})
	want := wire.SnapSchedule{EverySeconds: 86400, Last: 3, UID: 1001}
	expect := func(dir string, want wire.SnapSchedule, paused bool) {
		t.Helper()
		want.Paused = paused
		if got, err := Schedule(dir); err != nil || got != want {
			t.Errorf("%s has %+v, %v; want %+v", dir, got, err, want)
		}
	}
	treetest.Must(t, SetSchedule(m.Source+"/home", want), SetSchedule(m.Source+"/ended", want))
	mustRound(t, m)
	treetest.Must(t, SetSchedule(m.Source+"/ended", wire.SnapSchedule{}))
	mustRound(t, m)
	expect(m.Target+"/home", want, true)
	expect(m.Target+"/ended", wire.SnapSchedule{}, false)
	expectSnapshots(t, m.Target+"/home")

	mustPromote(t, m.Target)
	mustRound(t, reversed(m))
	expect(m.Target+"/home", want, false)
	expect(m.Source+"/home", want, true)
}

func TestASwitchKeepsTheSchedulesOfBothSites(t *testing.T) {
	m := newMirror(t, files{"home/": ""})
	own := map[string]wire.SnapSchedule{
		m.Source + "/home": {EverySeconds: 86400, Last: 100, UID: 1001},
		m.Target + "/home": {EverySeconds: 86400, Last: 2, UID: 1001},
	}
	mustRound(t, m)
	for dir, schedule := range own {
		treetest.Must(t, SetSchedule(dir, schedule))
	}
	mustPromote(t, m.Target)
	if back := mustRound(t, reversed(m)); len(back.KeptSchedules) != 1 {
		t.Errorf("the round back names the schedules of %q", back.KeptSchedules)
	}
	mustPromote(t, m.Source)
	mustRound(t, m)
	for dir, want := range own {
		if got, err := Schedule(dir); err != nil || got != want {
			t.Errorf("%s has %+v, %v; want %+v", dir, got, err, want)
		}
	}
}

func TestAScheduleIsOfTheDirectoryThatTheKernelMeans(t *testing.T) {
	dir := newTree(t, files{"a/current": "-> ../b/run", "b/run/": ""})
	want := wire.SnapSchedule{EverySeconds: 86400, Last: 3, UID: 1001}
	treetest.Must(t, SetSchedule(dir+"/a/current/..", want))
	for path, want := range map[string]wire.SnapSchedule{"/a": {}, "/b": want, "/a/current/..": want} {
		if got, err := Schedule(dir + path); err != nil || got != want {
			t.Errorf("%s has %+v, %v; want %+v", path, got, err, want)
		}
	}
}
