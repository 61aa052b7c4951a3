package blockmap

import (
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

const block, objectSize = extent.BlockBytes, 16 * extent.BlockBytes

// listed is the cache of a writer. Its file has two objects, and the first has its first two blocks.
func listed() *Cache {
	m := New(wire.PlainLayout(0, objectSize))
	m.AddListed(wire.ListedObject{Index: 0, Size: 2 * block, Allocated: 2 * block}, 2*objectSize)
	return &Cache{detail: m}
}

func wantBlocks(t *testing.T, c *Cache, blocks uint64, exact bool) {
	t.Helper()
	if n, isExact := c.Bytes(); n != blocks*block || isExact != exact {
		t.Errorf("%d bytes, exact: %v; want %d blocks, exact: %v", n, isExact, blocks, exact)
	}
}

func TestWritesAreAddedToTheCount(t *testing.T) {
	for _, c := range []struct {
		name     string
		writes   []extent.Range
		atMost   uint64
		unsure   bool
		resolved uint64
	}{
		{"new object", []extent.Range{extent.At(objectSize, 1)}, 3, false, 3},
		{"same block twice", []extent.Range{extent.At(objectSize, 1), extent.At(objectSize+9, 1)}, 3, false, 3},
		{"across blocks", []extent.Range{extent.At(objectSize+block-1, 2)}, 4, false, 4},
		{"listed block", []extent.Range{extent.At(0, 1)}, 3, true, 2},
		{"across objects", []extent.Range{extent.At(objectSize-1, 2)}, 4, true, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			cache := listed()
			for _, r := range c.writes {
				cache.Wrote(r)
			}
			wantBlocks(t, cache, c.atMost, !c.unsure)
			if c.unsure {
				cache.detail.Resolve(0, []wire.Extent{{Len: 2 * block}}, 2*objectSize)
			}
			wantBlocks(t, cache, c.resolved, true)
		})
	}
}

func TestPunchedObjectIsCountedAgain(t *testing.T) {
	c := listed()
	c.Wrote(extent.At(objectSize, 3*block))
	c.Punched(1, 2)
	wantBlocks(t, c, 5, false)
	c.detail.Resolve(1, []wire.Extent{{Off: 2 * block, Len: block}}, 2*objectSize)
	wantBlocks(t, c, 3, true)
}

// A truncation may still be cutting such an object.
func TestBlocksBeyondTheSizeDoNotCount(t *testing.T) {
	c := &Cache{detail: New(wire.PlainLayout(0, objectSize))}
	c.detail.AddListed(wire.ListedObject{Size: 4 * block, Allocated: 4 * block}, block)
	wantBlocks(t, c, 4, false)
	c.detail.Resolve(0, []wire.Extent{{Len: 4 * block}}, block)
	wantBlocks(t, c, 1, true)
}

func TestTotalLastsUntilTheNextChange(t *testing.T) {
	c := listed()
	c.KeepTotalOnly()
	wantBlocks(t, c, 2, true)
	c.Wrote(extent.At(0, 1))
	wantBlocks(t, c, 0, false)
	if c.version != 1 {
		t.Errorf("version %d after one write", c.version)
	}
}

func TestDetailIsBounded(t *testing.T) {
	c := listed()
	for i := range uint64(maxWritten + 1) {
		c.Wrote(extent.At((i+1)*objectSize, 1))
	}
	wantBlocks(t, c, 0, false)
}
