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

	"go.etcd.io/bbolt"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantData(t *testing.T, s *Store, name string, want []byte) {
	t.Helper()
	got := make([]byte, len(want)+1)
	if n, err := s.Read(pgA, name, 0, got); err != nil || !bytes.Equal(got[:n], want) {
		t.Fatalf("%s is wrong: %d bytes, %v", name, n, err)
	}
}

// allocateAt steers the next allocations.
func allocateAt(s *Store, block uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.alloc.cursor = [2]uint64{block, block}
}

// asLarge makes a small store start as a large one does.
func asLarge() Options {
	o := tight()
	o.inlineAudit, o.cachedGroups = -1, 2
	return o
}

func editFile(t *testing.T, path string, edit func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	noError(t, err)
	noError(t, os.WriteFile(path, edit(b), 0o600))
}

func editMeta(t *testing.T, dir string, edit func(metaDB, *batch)) {
	t.Helper()
	m, _, err := openMeta(dir, false)
	noError(t, err)
	b := newBatch()
	edit(m, b)
	noError(t, errors.Join(m.update(b), m.close()))
}

func TestAuditFollowsUpdatesAndBitmapsAreReloaded(t *testing.T) {
	dir, o := t.TempDir(), tight()
	o.Bytes, o.cachedGroups, o.DirtyObjects = 100<<30, 2, 1000
	s := mustOpen(t, dir, o)
	rng, want, passes := rand.New(rand.NewPCG(1, 1)), map[string][]byte{}, 0
	s.audit = newAudit(s.meta)
	for n := range uint64(300) {
		name := fmt.Sprint("o", rng.IntN(20))
		noError(t, storetest.Do(s, del(name, n)))
		delete(want, name)
		if rng.IntN(4) > 0 {
			allocateAt(s, (1+rng.Uint64N(7)*200)*groupBlocks-2)
			want[name] = fill(1+rng.IntN(30_000), byte(n))
			noError(t, storetest.Do(s, put(name, n, 0, want[name])))
		}
		done, err := s.audit.step(func() bool { return false })
		noError(t, err)
		if n%4 == 0 || done {
			noError(t, s.Checkpoint())
		}
		if done {
			s.mu.Lock()
			noError(t, s.allStored())
			if s.alloc.cached > o.cachedGroups {
				t.Errorf("%d bitmaps are cached", s.alloc.cached)
			}
			s.audit = newAudit(s.meta)
			s.mu.Unlock()
			passes++
		}
	}
	noError(t, s.Close())
	if s = mustOpen(t, dir, o); s.rebuilt || passes < 3 {
		t.Errorf("rebuilt: %v, %d audits", s.rebuilt, passes)
	}
	for name, data := range want {
		wantData(t, s, name, data)
	}
	noError(t, errors.Join(s.verify(), s.Close()))
}

// A large store opens without reading its records. It stops when it finds damage, and the next start
// repairs the summary or salvages the rest.
func TestDamageIsFoundAfterOpen(t *testing.T) {
	record := append(pgKey(pgA), "large4"...)
	for name, c := range map[string]struct {
		edit    func(metaDB, *batch)
		salvage string
	}{
		"record": {func(_ metaDB, b *batch) { b.spoil(bktObj, record) }, "large4"},
		"shared block": {func(m metaDB, b *batch) {
			rec, err := m.get(bktObj, record)
			noError(t, err)
			b.set(bktObj, append(pgKey(pgA), "large5"...), rec)
		}, "another object too"},
		"usage":  {func(_ metaDB, b *batch) { b.set(bktSummary, append([]byte{keyUsage}, pgKey(pgA)...), nil) }, ""},
		"bitmap": {func(_ metaDB, b *batch) { b.spoil(bktSummary, summaryKey(keyBitmap, 7)) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := onRealDisk(t)
			noError(t, mustOpen(t, dir, tight()).Close())
			editMeta(t, dir, c.edit)
			if fsck(t, dir).Found == 0 {
				t.Error("fsck finds nothing")
			}
			s := mustOpen(t, dir, asLarge())
			testkit.Await(t, "the failure of the store", s.Failed)
			if err := s.Close(); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("the store ended with %v", err)
			}
			s, err := Open(dir, asLarge())
			noError(t, err)
			if repairs, err := repairlog.Read(dir); len(repairs) != 1 || !strings.Contains(repairs[0], c.salvage) {
				t.Errorf("the log of repairs has %q, %v", repairs, err)
			}
			noError(t, errors.Join(s.audit.finish(), s.verify(), s.Close()))
			if s = mustOpen(t, dir, asLarge()); s.rebuilt {
				t.Error("rebuilt twice")
			}
			noError(t, s.Close())
		})
	}
}

func TestDamagedKeyDoesNotHideARecord(t *testing.T) {
	for _, damaged := range []string{"karge4", "marge4", "large3"} {
		path := filepath.Join(onRealDisk(t), metaName)
		editFile(t, path, func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("large4"), []byte(damaged)) })
		m, err := openBolt(path)
		noError(t, err)
		for n := 1; n < 8; n++ {
			if rec, err := m.get(bktObj, fmt.Append(pgKey(pgA), "large", n)); rec == nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s hides large%d: %v", damaged, n, err)
			}
		}
		noError(t, m.close())
	}
}

func TestDamagedFreeListIsRebuilt(t *testing.T) {
	dir := onRealDisk(t)
	noError(t, mustOpen(t, dir, tight()).Close())
	f, err := os.OpenFile(filepath.Join(dir, metaName), os.O_RDWR, 0)
	noError(t, err)
	h, err := readBoltHead(f)
	noError(t, err)
	_, err = f.WriteAt([]byte{byte(h.Root)}, int64(h.FreeList)*int64(h.PageSize)+boltPageHeader)
	noError(t, errors.Join(err, f.Close()))
	m, _, err := openMeta(dir, false)
	noError(t, err)
	noError(t, m.(*boltDB).db.View(func(tx *bbolt.Tx) error { return <-tx.Check() }))
	noError(t, m.close())
}

func TestFirstSummarySurvivesACrashAtEveryStep(t *testing.T) {
	for step := 1; ; step++ {
		disk, o := used(t)
		noError(t, openCells(disk).update(&batch{drop: []prefix{{bucket: bktSummary}}}))
		disk.CrashAt(step)
		s, crash := Open("sim", o)
		if crash != nil {
			if !errors.Is(crash, crashdisk.ErrCrashed) {
				t.Fatal(crash)
			}
			disk.Recover()
			s = mustOpen(t, "sim", o)
		}
		disk.CrashAt(0)
		wantData(t, s, "old large", fill(16384, 'b'))
		wantData(t, s, "new small", fill(100, 'c'))
		noError(t, errors.Join(s.verify(), newAudit(s.meta).finish(), s.Close()))
		if crash == nil {
			if step < 4 || !s.rebuilt {
				t.Errorf("%d steps, rebuilt: %v", step, s.rebuilt)
			}
			return
		}
	}
}

// Full and empty groups have a count but no bitmap.
func TestGroupsFillAndEmpty(t *testing.T) {
	dir, o := t.TempDir(), Options{Create: true, inlineAudit: -1}
	s := mustOpen(t, dir, o)
	refs := make([]ref, 3*groupBlocks)
	for i := range refs {
		refs[i].phys = uint64(i + 1)
	}
	s.mu.Lock()
	err := s.replay(&plan{t: put("large", 1, 0, nil), ops: []op{{kind: opBlocks, refs: refs}}, ends: []int{1}})
	s.mu.Unlock()
	noError(t, err)
	for _, tx := range []*osd.Txn{put("small", 2, 0, fill(9, 's')), put("large", 3, 100<<20, fill(8192, 'l')), del("large", 4)} {
		noError(t, errors.Join(storetest.Do(s, tx), s.Close()))
		if s = mustOpen(t, dir, o); s.rebuilt {
			t.Error("the summary was rebuilt")
		}
		noError(t, errors.Join(s.audit.finish(), s.verify()))
	}
	noError(t, s.Close())
}
