package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

func putIn(t *testing.T, s *Store, pg wire.PGID, name string, version uint64, data []byte) {
	t.Helper()
	tx := put(name, version, 0, data)
	tx.PG = pg
	tx.Objs[0].Muts = append(tx.Objs[0].Muts, wire.ObjOp{Kind: wire.ObjSetXattr, Key: shards.CRCXattr, Data: []byte("1234")})
	noError(t, storetest.Do(s, tx))
}

// withBlocksOf returns a copy of a store with the block file of another copy.
func withBlocksOf(t *testing.T, dir, image string) string {
	mixed := copyOf(t, dir)
	noError(t, os.Rename(filepath.Join(copyOf(t, image), blockName), filepath.Join(mixed, blockName)))
	return mixed
}

func wantRepairs(t *testing.T, dir string, n int, text string) {
	t.Helper()
	if log, err := repairlog.Read(dir); err != nil || len(log) != n || !strings.Contains(strings.Join(log, "\n"), text) {
		t.Errorf("the log of repairs has %q, %v", log, err)
	}
}

func TestAnOlderBlockFileHasWhatItLacksMarked(t *testing.T) {
	changed, untouched, hidden := salvagePG(0), salvagePG(1), shards.PG(1)
	for name, checkpoints := range map[string]bool{"after a checkpoint": true, "only the log has the writes": false} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpen(t, dir, salvageOptions())
			for _, pg := range []wire.PGID{changed, untouched, hidden} {
				putIn(t, s, pg, "old", 1, fill(16<<10, 'o'))
			}
			noError(t, s.Checkpoint())
			image := copyOf(t, dir)
			putIn(t, s, changed, "new", 2, fill(16<<10, 'n'))
			// The image has the same bytes in the page of zeros.
			putIn(t, s, hidden, "new", 2, slices.Concat(fill(12<<10, 's'), make([]byte, BlockBytes)))
			putIn(t, s, untouched, "small", 2, nil) // its record proves that those before it were durable
			if checkpoints {
				noError(t, s.Checkpoint())
			}
			mixed := withBlocksOf(t, dir, image)
			noError(t, s.Close())

			for range 2 { // the marks are durable, and the second start finds nothing new
				s = mustOpen(t, mixed, salvageOptions())
				if osd.Whole(s, changed) || !osd.Whole(s, untouched) || len(s.Meta(hidden, shards.SalvagedKey)) != 1 {
					t.Errorf("the PGs have the values %v, %v and %v", s.Meta(changed, ""), s.Meta(untouched, ""), s.Meta(hidden, ""))
				}
				for name, sound := range map[string]bool{"old": true, "new": false} {
					replica, exists := s.Stat(changed, name)
					_, complete := s.Xattr(hidden, name, shards.CRCXattr)
					if !exists || (replica.Version.Interval != 0) != sound || complete != sound {
						t.Errorf("%s has the replica %+v, and its shard is complete: %v", name, replica, complete)
					}
				}
				noError(t, errors.Join(s.verify(), s.Close()))
				wantRepairs(t, mixed, 1, "lacks data of 2 objects")
			}
		})
	}
}

func TestABlockFileOfAnotherTimeIsNoticed(t *testing.T) {
	pg, dir := salvagePG(0), t.TempDir()
	write := func(dir string, contents string) {
		s := mustOpen(t, dir, salvageOptions())
		for _, c := range []byte(contents) {
			putIn(t, s, pg, "object", 1, fill(16<<10, c))
			noError(t, s.Checkpoint())
		}
		noError(t, s.Close())
	}
	write(dir, "a")
	fork := copyOf(t, dir)
	write(dir, "bcd")
	write(fork, "xyz")
	unmarked := copyOf(t, fork)
	editFile(t, filepath.Join(unmarked, blockName), func(b []byte) []byte { clear(b[tokenSlots[0]:BlockBytes]); return b })

	for name, image := range map[string]string{"another history": fork, "an image from 0.6.0": unmarked} {
		s := mustOpen(t, withBlocksOf(t, dir, image), salvageOptions())
		if osd.Whole(s, pg) {
			t.Errorf("%s passes for the current disk", name)
		}
		noError(t, s.Close())
	}
}

func TestALostTokenCostsNothing(t *testing.T) {
	for name, lose := range map[string]func(dir string){
		"of the blocks": func(dir string) {
			editFile(t, filepath.Join(dir, blockName), func(b []byte) []byte { clear(b[tokenSlots[0]:BlockBytes]); return b })
		},
		"of the database, as in 0.6.0": func(dir string) {
			db, err := openBolt(filepath.Join(dir, metaName))
			noError(t, err)
			b := newBatch()
			b.set(bktState, []byte(tokenKey), nil)
			noError(t, errors.Join(db.update(b), db.close()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := crashedStore(t)
			lose(dir)
			s := mustOpen(t, dir, salvageOptions())
			if lost, marked := checkSalvage(t, s); lost+marked > 0 || s.pairing.token == 0 || s.pairing.slot() < 0 {
				t.Errorf("%d objects are lost and %d PGs marked; the token is in slot %d", lost, marked, s.pairing.slot())
			}
			noError(t, s.Close())
			wantRepairs(t, dir, 0, "")
		})
	}
}

// A bad block shows whether a start has read all data.
func TestACrashBetweenTheTwoTokensIsNoMismatch(t *testing.T) {
	pg, dir := salvagePG(0), t.TempDir()
	s := mustOpen(t, dir, salvageOptions())
	putIn(t, s, pg, "rotten", 1, []byte("will rot"))
	noError(t, s.Checkpoint())
	for version := range uint64(3) {
		putIn(t, s, pg, "object", 2+version, []byte("small"))
		before := copyOf(t, dir)
		noError(t, s.Checkpoint())
		crashed := withBlocksOf(t, before, dir)
		editFile(t, filepath.Join(crashed, blockName), func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("will rot"), []byte("has rot.")) })
		again := mustOpen(t, crashed, salvageOptions())
		if !osd.Whole(again, pg) {
			t.Errorf("the start after checkpoint %d has read all data", version)
		}
		noError(t, again.Close())
	}
	noError(t, s.Close())
}
