package mds

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// RepairBeside is set by fsck_test.go. refused says that the repair needs all ranks down.
var RepairBeside func(t testing.TB, s StoreView, undo string) (found []string, refused bool)

// besideScene has three ranks, each with a directory in which it keeps working while one is repaired.
type besideScene struct {
	*ranks
	u      *user
	down   *world
	work   []wire.Ino // by rank
	worked []wire.Ino // the files that were made during the repair
}

func newBesideScene(t *testing.T, seed int64) *besideScene {
	rk := newRanks(t, seed, 3)
	s := &besideScene{ranks: rk, u: rk.user(), down: rk.w[seed%3]}
	for rank := range rk.w {
		s.work = append(s.work, s.u.mkdir(root, fmt.Sprint("work", rank)))
		s.u.pin(s.work[rank], rank)
	}
	rk.rest()
	for _, dir := range s.work {
		s.u.list(dir)
	}
	return s
}

// keepWorking changes the directories of the running ranks, and writes data ahead of the sizes.
func (s *besideScene) keepWorking() {
	w := s.w[s.rng.Intn(len(s.w))]
	if w == s.down || s.rng.Intn(8) > 0 {
		return
	}
	dir, name := s.work[w.cfg.Rank], fmt.Sprint("w", len(s.worked))
	s.worked = append(s.worked, s.u.create(dir, name+".tmp"))
	s.u.must(&wire.Request{Op: wire.OpRename, Ino: dir, Name: name + ".tmp", NewDir: dir, NewName: name})
}

// repair damages the journal of one rank, and repairs it while the others work. If that is refused, it
// repairs with all ranks down.
func (s *besideScene) repair(how int64) (found string, refused bool) {
	if !s.down.dead {
		s.down.crash()
	}
	s.down.alone = true
	s.down.wreckJournal(how)
	for _, w := range s.w {
		w.r.log.Normal.Segments = 1000 // the reading does not follow the journals at every step
	}
	s.w[0].between = s.keepWorking
	view := s.w[0].view()
	view.Down = []wire.Rank{s.down.cfg.Rank}
	lines, refused := RepairBeside(s.t, view, filepath.Join(s.t.TempDir(), "undo"))
	s.w[0].between, s.down.alone = nil, false
	if refused {
		s.stopAll()
		more, mended := RepairStore(s.t, s.w[0].view(), filepath.Join(s.t.TempDir(), "undo"))
		lines = append(lines, more...)
		if !mended {
			s.t.Fatalf("not repaired:\n%s", strings.Join(lines, "\n"))
		}
	}
	return strings.Join(lines, "\n"), refused
}

// stopAll stops all ranks once their journals are durable.
func (s *besideScene) stopAll() {
	s.down.alone = true
	s.rest()
	s.die()
	s.down.alone = false
}

// verify uses the whole tree. Only what has lost its name may be left, and a later repair finds that.
func (s *besideScene) verify(stored []wire.Ino) {
	seen := s.visit(s.user(), root)
	s.rest()
	left := CheckStore(s.t, s.w[0].view())
	for _, f := range left {
		if !strings.HasPrefix(f, "DATA_ORPHAN") && !strings.HasPrefix(f, "DIR_ORPHAN") {
			s.t.Errorf("after the repair: %s", f)
		}
	}
	if len(left) > 0 {
		s.die()
		if found, mended := RepairStore(s.t, s.w[0].view(), filepath.Join(s.t.TempDir(), "undo")); !mended {
			s.t.Fatalf("the later repair leaves something:\n%s", strings.Join(found, "\n"))
		}
		seen = append(seen, s.visit(s.user(), s.user().lookup(root, "lost+found"))...)
	}
	for _, ino := range slices.Concat(stored, s.worked) {
		if !slices.Contains(seen, ino) {
			s.t.Errorf("file %v is lost", ino)
		}
	}
}

func besideSeeds(t *testing.T, seeds int, run func(t *testing.T, seed int64)) {
	more, _ := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS"))
	for seed := range int64(max(seeds, more)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel() // a check beside running ranks pauses between its readings
			run(t, seed)
		})
	}
}

// The lost entries have changed nothing of another rank, so no other rank stops.
func TestAJournalIsRepairedWhileTheOtherRanksWork(t *testing.T) {
	besideSeeds(t, 9, func(t *testing.T, seed int64) {
		s := newBesideScene(t, seed)
		dirs := s.work[s.down.cfg.Rank:][:1:1]
		var last wire.Ino
		for i := range 12 {
			dirs = append(dirs, s.u.mkdir(dirs[s.rng.Intn(len(dirs))], fmt.Sprint("d", i)))
			s.u.create(dirs[i+1], "kept")
			last = s.u.create(dirs[i+1], "f")
		}
		s.rest()
		data := wire.DataObject(2, last, 0)
		s.down.write(data, 0, []byte("data"))
		stored := s.storedFiles("kept")
		found, refused := s.repair(seed / 3 % 3)
		t.Log(found)
		if refused || len(s.worked) == 0 {
			t.Fatalf("refused: %v, after %d operations of other ranks", refused, len(s.worked))
		}
		s.verify(append(stored, last))
		if o := s.down.store[data]; o == nil || string(o.Data) != "data" {
			t.Error("the data of the last file is gone")
		}
	})
}

// After hard links and migrations between all ranks, a repair either changes nothing of a running rank,
// or refuses and lets another one finish.
func TestARepairLeavesRunningRanksAlone(t *testing.T) {
	besideSeeds(t, 9, func(t *testing.T, seed int64) {
		s := newBesideScene(t, seed)
		s.growTree(s.u, 2+int(seed%7))
		s.rest()
		stored := s.storedFiles("kept")
		found, _ := s.repair(seed / 3 % 3)
		t.Log(found)
		s.verify(stored)
	})
}

// The rank dies at each point of a migration, or of a rename that involves all three ranks.
func TestARepairBesideRanksEndsWhatWasUnderWay(t *testing.T) {
	besideSeeds(t, 6, func(t *testing.T, seed int64) {
		s := newBesideScene(t, seed)
		dirs := []wire.Ino{root}
		for rank, work := range s.work {
			dirs = append(dirs, s.u.mkdir(work, fmt.Sprint("d", rank)))
			s.u.create(dirs[rank+1], "kept")
		}
		s.rest()
		stored, from, to := s.storedFiles("kept"), s.rng.Intn(3), s.rng.Intn(3)
		req := &wire.Request{Op: wire.OpRename, Ino: s.work[from], Name: fmt.Sprint("d", from), NewDir: dirs[1+(from+1)%3], NewName: "moved"}
		if seed/3%2 == 0 {
			req = &wire.Request{Op: wire.OpSetxattr, Ino: dirs[1+from], Xname: pinXattr, Xval: fmt.Append(nil, to)}
		}
		s.u.c[from].ask(req)
		for range s.rng.Intn(40) {
			s.progress()
		}
		found, _ := s.repair(seed / 6 % 3)
		t.Log(found)
		s.verify(stored)
	})
}
