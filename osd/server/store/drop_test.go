package store

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
)

// countingCursor crosses deleted keys one by one, as bbolt crosses emptied leaves before a commit.
type countingCursor struct {
	keys      [][]byte
	deleted   map[int]bool
	at, steps int
}

func (c *countingCursor) Seek(key []byte) (k, v []byte) {
	for c.at, _ = slices.BinarySearchFunc(c.keys, key, bytes.Compare); c.deleted[c.at]; c.at++ {
		c.steps++
	}
	return c.keys[c.at], nil
}

func (c *countingCursor) Delete() error {
	c.deleted[c.at] = true
	return nil
}

func TestDroppingAnOmapIsLinear(t *testing.T) {
	for _, n := range []int{200, 2000} {
		c := &countingCursor{deleted: map[int]bool{}}
		for i := range 3 * n {
			c.keys = append(c.keys, omapKey(uint64(i/n), fmt.Sprintf("%08d", i)))
		}
		if err := dropPrefix(c, omapKey(1, "")); err != nil || len(c.deleted) != n || c.steps > n {
			t.Errorf("%d of %d keys deleted in %d steps: %v", len(c.deleted), n, c.steps, err)
		}
	}
}

func BenchmarkDropOmap(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			check := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			db, err := openBolt(filepath.Join(b.TempDir(), metaName))
			check(err)
			fill := newBatch()
			for i := range n {
				fill.set(bktOmap, omapKey(1, fmt.Sprint(i)), make([]byte, 200))
			}
			for range b.N {
				b.StopTimer()
				check(db.update(fill))
				b.StartTimer()
				check(db.update(&batch{drop: []prefix{{bktOmap, omapKey(1, "")}}}))
			}
			check(db.close())
		})
	}
}
