package extsort

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestRecordsComeInOrder(t *testing.T) {
	valueOf := func(key uint64) []byte { return bytes.Repeat([]byte{byte(key)}, int(key%50)) }
	for _, limit := range []int{1, 1000, 1 << 20} {
		s, rng := New(limit), rand.New(rand.NewPCG(1, 2))
		var want, got []uint64
		for range 2000 {
			key := rng.Uint64N(500)
			want = append(want, key)
			s.Add(key, valueOf(key))
			if len(s.buf) >= limit {
				t.Fatalf("%d bytes are in memory, and the limit is %d", len(s.buf), limit)
			}
		}
		err := s.Each(func(key uint64, value []byte) {
			if got = append(got, key); !bytes.Equal(value, valueOf(key)) {
				t.Fatalf("key %d has the value %x", key, value)
			}
		})
		if slices.Sort(want); err != nil || !slices.Equal(got, want) || s.Close() != nil {
			t.Errorf("limit %d: %d of %d records, %v", limit, len(got), len(want), err)
		}
	}
}

func TestMissingDirectoryIsReported(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	s := New(1)
	s.Add(1, nil)
	if err := s.Each(func(uint64, []byte) {}); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("got %v", err)
	}
}
