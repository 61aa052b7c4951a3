package extsort

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestRecordsComeInOrder(t *testing.T) {
	for _, limit := range []int{1, 1000, 40 << 10, 1 << 20} {
		s, rng := New(limit, &Space{}), rand.New(rand.NewPCG(1, 2))
		var want, got []string
		for range 2000 {
			key, value := rng.Uint64N(500), bytes.Repeat([]byte{byte('a' + rng.IntN(26))}, rng.IntN(400))
			want = append(want, fmt.Sprintf("%03d %s", key, value))
			if err := s.Add(key, value); err != nil || len(s.buf) >= limit {
				t.Fatalf("%d bytes are in memory, and the limit is %d: %v", len(s.buf), limit, err)
			}
		}
		err := s.Drain(func(key uint64, value []byte) error {
			got = append(got, fmt.Sprintf("%03d %s", key, value))
			return nil
		})
		slices.Sort(want)
		if err != nil || !slices.Equal(got, want) || s.Close() != nil {
			t.Errorf("limit %d: %d of %d records, %v", limit, len(got), len(want), err)
		}
	}
}

func TestDrainFreesSpaceAsItGoes(t *testing.T) {
	const records, size = 8 << 10, 1 << 10
	var space Space
	from, to := New(1<<20, &space), NewSpool(1, &space)
	for i := range uint64(records) {
		if err := from.Add(i, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	if err := from.Drain(to.Add); err != nil || to.Len() != records || space.Peak() > records*size*5/4 {
		t.Errorf("%d records were moved in %d bytes: %v", to.Len(), space.Peak(), err)
	}
	if from.Close() != nil || to.Close() != nil || space.now != 0 {
		t.Errorf("%d bytes are left", space.now)
	}
}

func TestTableFindsItsKeysAndNoOthers(t *testing.T) {
	valueOf := func(key uint64) []byte { return fmt.Appendf(nil, "%0300d", key) }
	for _, limit := range []int{1, 1 << 20} {
		table := NewTable(limit, &Space{})
		for key := uint64(1); key < 2000; key += 2 {
			if err := table.Add(key, valueOf(key)); err != nil {
				t.Fatal(err)
			}
		}
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(2001) {
			var want []byte
			if i%2 == 1 {
				want = valueOf(uint64(i))
			}
			if got, err := table.Get(uint64(i)); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("key %d has %q, %v", i, got, err)
			}
		}
		if err := table.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestMissingDirectoryIsReported(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if err := New(1, &Space{}).Add(1, nil); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("got %v", err)
	}
}

func TestASmallSortTakesLittleOfALargeLimit(t *testing.T) {
	s := New(64<<20, &Space{})
	value := make([]byte, 1000)
	for key := range uint64(10_000) {
		if err := s.Add(key, value); err != nil {
			t.Fatal(err)
		}
	}
	if held := cap(s.buf); held > 2*leastRunBytes {
		t.Errorf("it holds %d bytes", held)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
