package crashdisk

import "testing"

// pageCache counts the bytes that were written and not forgotten.
type pageCache struct {
	CachedFile
	cached map[int64]int64
}

func (c pageCache) WriteAt(p []byte, off int64) (int, error) {
	c.cached[off] += int64(len(p))
	return len(p), nil
}

func (c pageCache) Forget(off, n int64) { c.cached[off] -= n }

func TestAStreamKeepsOnlyItsLatestPages(t *testing.T) {
	const writes, size = 100, 1 << 20
	cache, data := pageCache{cached: map[int64]int64{}}, make([]byte, size)
	f := &dropBehind{CachedFile: cache}
	for n := range int64(writes) {
		if _, err := f.WriteAt(data, n*size); err != nil {
			t.Fatal(err)
		}
	}
	for n := range int64(writes) {
		if kept, recent := cache.cached[n*size] == size, n >= writes-1-keptBytes/size; kept != recent {
			t.Errorf("write %d is cached: %v", n, kept)
		}
	}
}
