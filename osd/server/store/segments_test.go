package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/server/store/storetest"
)

func TestLargeSizesAreUsableToTheirEnd(t *testing.T) {
	for _, sizes := range [][]int64{{64 << 40}, {16<<40 - BlockBytes, 16 << 40}, {1 << 30, maxFileBytes, 17<<40 + 5000}} {
		dir, o, want := t.TempDir(), tight(), map[string][]byte{}
		for _, o.Bytes = range sizes {
			s := mustOpen(t, dir, o)
			end := uint64(o.Bytes/BlockBytes) + 1
			if s.alloc.total != end {
				t.Fatalf("%d blocks, want %d", s.alloc.total, end)
			}
			// Across the end of a segment, across 32 bits, and up to the last block.
			for _, at := range []uint64{segmentBytes/BlockBytes - 9, 1<<32 - 9, end - largeRun} {
				if e := (extent{at, largeRun}); !s.alloc.valid(e) || s.alloc.anyTaken(e) {
					continue
				}
				allocateAt(s, at)
				name := fmt.Sprint(at)
				want[name] = fill(largeRun*BlockBytes, byte(len(want)+1))
				noError(t, storetest.Do(s, put(name, 1, 0, want[name])))
				if !s.alloc.taken(at + largeRun - 1) {
					t.Fatalf("block %d was not used", at)
				}
			}
			abandon(t, s)
		}
		if c, err := Fsck(dir); err != nil || c.Found != 0 {
			t.Errorf("fsck: %+v, %v", c, err)
		}
		for range 2 { // from the log, then from meta.db
			s := mustOpen(t, dir, tight())
			for name, data := range want {
				wantData(t, s, name, data)
			}
			noError(t, errors.Join(s.verify(), s.Close()))
		}
		noError(t, os.Remove(filepath.Join(dir, "block.1")))
		if _, err := Open(dir, o); !strings.Contains(fmt.Sprint(err), "block.1 is missing") {
			t.Errorf("without a segment: %v", err)
		}
	}
}

// abandon closes a store without a checkpoint, which leaves its files as kill -9 would.
func abandon(t testing.TB, s *Store) {
	killed := errors.New("killed")
	s.mu.Lock()
	s.fail(killed)
	s.mu.Unlock()
	if err := s.Close(); !errors.Is(err, killed) {
		t.Fatal(err)
	}
}

// store.json may have been written by hand after a loss, or restored from before the store grew.
func TestSegmentsSurviveAnOutdatedDescription(t *testing.T) {
	dir, o := t.TempDir(), tight()
	noError(t, mustOpen(t, dir, o).Close())
	path := filepath.Join(dir, superName)
	outdated, err := os.ReadFile(path)
	noError(t, err)
	o.Bytes = 17 << 40
	s, data := mustOpen(t, dir, o), fill(largeRun*BlockBytes, 'd')
	allocateAt(s, 1<<20)
	noError(t, errors.Join(storetest.Do(s, put("far", 1, 0, data)), s.Close()))
	for _, o.Bytes = range []int64{17 << 40, 1 << 40, 0} {
		noError(t, os.WriteFile(path, outdated, 0o600))
		s = mustOpen(t, dir, o)
		wantData(t, s, "far", data)
		noError(t, s.Close())
	}
}

func TestInterruptedGrowthLeavesAUsableStore(t *testing.T) {
	dir, o := t.TempDir(), tight()
	noError(t, mustOpen(t, dir, o).Close())
	noError(t, os.WriteFile(filepath.Join(dir, "block.1"), nil, 0o600))
	for _, o.Bytes = range []int64{o.Bytes, 17 << 40} {
		s := mustOpen(t, dir, o)
		if got := int64(s.alloc.total-1) * BlockBytes; got != o.Bytes {
			t.Errorf("%d bytes, want %d", got, o.Bytes)
		}
		noError(t, s.Close())
	}
}
