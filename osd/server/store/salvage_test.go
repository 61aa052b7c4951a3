package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

const (
	salvagePGs     = 3
	salvageObjects = 40
	salvagePairs   = 60
)

func salvagePG(n int) wire.PGID { return wire.PGID{Pool: 1, Num: uint32(n)} }

func salvageName(pg, n int) string { return fmt.Sprintf("object-%d-%02d", pg, n) }

func salvageData(n int) []byte { return fill(100+n, byte('a'+n%26)) }

func salvageOptions() Options {
	o := tight()
	o.Bytes = 2 << 20
	o.WALBytes = 128 << 10
	return o
}

// crashedStore has three PGs. Objects 0 and 1 of each have omaps, and only the log has an append to object 20.
func crashedStore(t *testing.T) string {
	dir := t.TempDir()
	o := salvageOptions()
	o.DirtyObjects = 1000
	s := mustOpen(t, dir, o)
	submit := func(pg, n, version int, off uint64, data []byte) {
		tx := put(salvageName(pg, n), uint64(version), off, data)
		tx.PG = salvagePG(pg)
		tx.Append = []osd.LogRec{{Version: wire.Version{Interval: 1, N: uint64(version)}, Rec: fill(40, 'r')}}
		tx.Meta = []wire.KV{{Key: "value", Val: []byte("of the PG")}}
		for k := 0; n < 2 && k < salvagePairs; k++ {
			pair := wire.KV{Key: fmt.Sprintf("name-%d-%d-%02d", pg, n, k), Val: fill(30, 'p')}
			tx.Objs[0].Muts = append(tx.Objs[0].Muts, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{pair}})
		}
		noError(t, storetest.Do(s, tx))
	}
	for pg := range salvagePGs {
		for n := range salvageObjects {
			submit(pg, n, n+1, 0, salvageData(n))
		}
	}
	noError(t, s.Checkpoint())
	for pg := range salvagePGs {
		submit(pg, 20, salvageObjects+1, uint64(len(salvageData(20))), []byte("appended"))
	}
	left := copyOf(t, dir)
	noError(t, s.Close())
	return left
}

func copyOf(t *testing.T, dir string) string {
	to := t.TempDir()
	noError(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// checkSalvage counts the objects that are missing or incomplete, and the PGs that are not whole. No such
// object may be in a whole PG, or have the version of the good copy.
func checkSalvage(t *testing.T, s *Store) (lost, marked int) {
	t.Helper()
	for pg := range salvagePGs {
		id := salvagePG(pg)
		whole := osd.Whole(s, id)
		if !whole {
			marked++
		} else if n := len(s.Log(id).Recs); n != salvageObjects+1 || len(s.Meta(id, "value")) != 1 {
			t.Errorf("pg %v is whole, with %d entries and the values %v", id, n, s.Meta(id, ""))
		}
		for n := range salvageObjects {
			name, want, version := salvageName(pg, n), salvageData(n), uint64(n+1)
			if n == 20 {
				want, version = append(want, "appended"...), salvageObjects+1
			}
			got := make([]byte, 1000)
			size, readErr := s.Read(id, name, 0, got)
			pairs, _, listErr := s.OmapRange(id, name, "", 1000)
			if readErr == nil && listErr == nil && bytes.Equal(got[:size], want) && (n >= 2 || len(pairs) == salvagePairs) {
				continue
			}
			lost++
			stat, exists := s.Stat(id, name)
			if fails := readErr != nil || listErr != nil; exists && fails {
				continue // replicas repair what a read finds bad
			}
			if whole || exists && stat.Version == (wire.Version{Interval: 1, N: version}) {
				t.Errorf("%s passes for good: whole %v, %+v, %d bytes, %d pairs", name, whole, stat, size, len(pairs))
			}
		}
	}
	return lost, marked
}

func TestDamagedStoreOpensForTheRest(t *testing.T) {
	good := crashedStore(t)
	change := func(file, from, to string) func(string) {
		return func(dir string) {
			editFile(t, filepath.Join(dir, file), func(b []byte) []byte { return bytes.ReplaceAll(b, []byte(from), []byte(to)) })
		}
	}
	cut := func(file string, size int64) func(string) {
		return func(dir string) { noError(t, os.Truncate(filepath.Join(dir, file), size)) }
	}
	remove := func(file string) func(string) {
		return func(dir string) { noError(t, os.Remove(filepath.Join(dir, file))) }
	}
	for _, c := range []struct {
		what         string
		damage       func(dir string)
		lost, marked int
		says         string
	}{
		{"object record", change(metaName, "object-1-07\x01", "object-1-07\x03"), 1, 1, "object-1-07"},
		{"record that the log builds on", change(metaName, "object-1-20\x01", "object-1-20\x03"), 1, 1, "object-1-20"},
		{"last record of a PG", change(metaName, "object-0-39\x01", "object-0-39\x03"), 1, 1, "object-0-39"},
		{"object key out of order", change(metaName, "object-1-07", "zbject-1-07"), 1, 1, "bject-1-0"},
		{"omap key out of order", change(metaName, "name-2-0-30", "zame-2-0-30"), 1, 1, "out of order"},
		{"named values", change(metaName, "of the PG", "of the QG"), 0, 3, `value "value"`},
		{"position of the log", change(metaName, "header\x01", "header\x00"), 3, 3, `"header"`},
		{"head of the database", func(dir string) {
			editFile(t, filepath.Join(dir, metaName), func(b []byte) []byte { clear(b[:512]); return b })
		}, 0, 0, "head of meta.db"},
		{"other head of the database", func(dir string) {
			editFile(t, filepath.Join(dir, metaName), func(b []byte) []byte { clear(b[BlockBytes:][:512]); return b })
		}, 0, 0, "head of meta.db"},
		{"record of the log", change(walName, "object-1-20", "object-1-21"), 2, 3, "lost acknowledged"},
		{"head of the log", change(walName, "CAPWAL", "\x00\x00\x00\x00\x00\x00"), 0, 0, "head of wal"},
		{"format of the log", change(walName, "CAPWAL\x00\x02", "CAPWAL\x00\x06"), 0, 0, "head of wal"},
		{"log cut", cut(walName, 9000), 3, 3, "wal is truncated"},
		{"log missing", remove(walName), 3, 3, "wal is missing"},
		{"head of the block file", change(blockName, "CAPBLK", "CAPBLL"), 0, 0, "head of block"},
		{"block file cut", cut(blockName, 2<<20-8192), 3, 0, "block was cut"},
		{"description empty", cut(superName, 0), 0, 0, "store.json was empty"},
		{"description missing", remove(superName), 0, 0, "store.json was missing"},
	} {
		t.Run(c.what, func(t *testing.T) {
			dir := copyOf(t, good)
			c.damage(dir)
			for range 2 { // the marks are durable, and the second start finds nothing new
				s := mustOpen(t, dir, salvageOptions())
				if lost, marked := checkSalvage(t, s); lost != c.lost || marked != c.marked {
					t.Errorf("%d objects are lost and %d PGs marked, want %d and %d", lost, marked, c.lost, c.marked)
				}
				noError(t, errors.Join(s.verify(), s.Close()))
				if log, err := repairlog.Read(dir); err != nil || len(log) != 1 || !strings.Contains(log[0], c.says) {
					t.Errorf("the log of repairs has %q, %v", log, err)
				}
			}
		})
	}
}

func TestAnyBadPageOfTheDatabaseCostsOnlyItsRecords(t *testing.T) {
	good := crashedStore(t)
	f, err := os.Open(filepath.Join(good, metaName))
	noError(t, err)
	head, err := readBoltHead(f)
	noError(t, errors.Join(err, f.Close()))
	random, salvaged := rand.NewChaCha8([32]byte{}), 0
	for page := range head.Pages {
		dir, isBranch := copyOf(t, good), false
		editFile(t, filepath.Join(dir, metaName), func(b []byte) []byte {
			isBranch = b[page*BlockBytes+8] == boltBranchPage
			switch sector := b[page*BlockBytes+page/3%3*512:][:512]; page % 3 {
			case 0:
				clear(sector)
			case 1:
				_, _ = random.Read(sector) // it never fails
			default:
				b[page*BlockBytes+10]-- // the count of elements, which then hides the last
			}
			return b
		})
		s, err := Open(dir, salvageOptions())
		if err != nil {
			if page != head.Root || !errors.Is(err, ErrCorrupt) {
				t.Errorf("page %d: %v", page, err)
			}
			continue
		}
		lost, marked := checkSalvage(t, s)
		noError(t, s.Close())
		if !isBranch && lost > salvagePGs*salvageObjects*2/3 {
			t.Errorf("page %d has cost %d objects", page, lost)
		}
		salvaged += min(marked, 1)
	}
	if salvaged < 5 {
		t.Errorf("only %d of %d pages have needed a salvage", salvaged, head.Pages)
	}
}

// The old page has good checksums. Only the summary shows that it does not belong to the others.
func TestOutdatedRecordHasItsPGCompared(t *testing.T) {
	dir := crashedStore(t)
	noError(t, mustOpen(t, dir, salvageOptions()).Close())
	editMeta(t, dir, func(_ metaDB, b *batch) { b.set(bktObj, append(pgKey(salvagePG(1)), salvageName(1, 7)...), nil) })
	s := mustOpen(t, dir, salvageOptions())
	if lost, marked := checkSalvage(t, s); lost != 1 || marked != salvagePGs {
		t.Errorf("%d objects are lost and %d PGs marked", lost, marked)
	}
	noError(t, s.Close())
}

func TestASalvageMarksTheShards(t *testing.T) {
	dir, hidden := crashedStore(t), wire.PGID{Pool: 1 | shardPools}
	s := mustOpen(t, dir, salvageOptions())
	tx := put("shard", 1, 0, salvageData(1))
	tx.PG = hidden
	noError(t, storetest.Do(s, tx))
	noError(t, s.Close())
	editFile(t, filepath.Join(dir, metaName), func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("of the PG"), []byte("of the QG")) })
	for range 2 { // the mark is stored
		s = mustOpen(t, dir, salvageOptions())
		if got := s.Meta(hidden, shards.SalvagedKey); len(got) != 1 {
			t.Errorf("the hidden PG has the values %v", s.Meta(hidden, ""))
		}
		noError(t, s.Close())
	}
}

func TestOSDTakesASalvagedPGWithoutItsValues(t *testing.T) {
	dir := crashedStore(t)
	editFile(t, filepath.Join(dir, metaName), func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("of the PG"), []byte("of the QG")) })
	s := mustOpen(t, dir, salvageOptions())
	core, err := osd.Open(osd.Config{}, s, 1)
	noError(t, err)
	if pgs := core.Query(1); len(pgs) != salvagePGs || !pgs[0].Salvaged {
		t.Errorf("%+v", pgs)
	}
	noError(t, s.Close())
}

// The child's transaction alone would make a PG without the objects that the split gave it.
func TestLogEndsAtASplitThatTheDatabaseHasLost(t *testing.T) {
	dir, o := t.TempDir(), salvageOptions()
	o.Owner = "osd.0"
	s := mustOpen(t, dir, o)
	parent, child := put("a", 1, 0, fill(9, 'a')), put("b", 2, 0, fill(9, 'b'))
	parent.PG, child.PG = salvagePG(0), salvagePG(1)
	parent.Meta = []wire.KV{{Key: "pg_num", Val: []byte{0, 0, 0, 1}}}
	noError(t, errors.Join(storetest.Do(s, parent), s.Checkpoint(), storetest.Do(s, child)))
	left := copyOf(t, dir)
	noError(t, s.Close())
	s = mustOpen(t, left, o)
	if pgs := s.PGs(); len(pgs) != 1 || osd.Whole(s, parent.PG) {
		t.Errorf("the store has the PGs %v, and the parent is whole: %v", pgs, osd.Whole(s, parent.PG))
	}
	noError(t, s.Close())
}

// The monitors tell an older disk by that position.
func TestASalvageKeepsThePositionOfAnIntactLog(t *testing.T) {
	good := crashedStore(t)
	damaged := copyOf(t, good)
	editFile(t, filepath.Join(damaged, metaName), func(b []byte) []byte {
		return bytes.ReplaceAll(b, []byte("object-1-07\x01"), []byte("object-1-07\x03"))
	})
	whole, salvaged := mustOpen(t, good, salvageOptions()), mustOpen(t, damaged, salvageOptions())
	if _, marked := checkSalvage(t, salvaged); marked != 1 || salvaged.Logged() != whole.Logged() {
		t.Errorf("with %d salvaged PGs the log ends at %d, and not at %d", marked, salvaged.Logged(), whole.Logged())
	}
	noError(t, errors.Join(whole.Close(), salvaged.Close()))
}
