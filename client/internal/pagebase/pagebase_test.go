package pagebase

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/capstan-fs/capstan/internal/testkit/property"
)

// A page cache and a file change independently. After write-back the file must have the mapping's
// stores, and every other byte as it was.
func TestWriteBackChangesOnlyStoredBytes(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		const start, size, epoch = ChunkSize - PageSize, 3 * PageSize, 1
		var cache Cache[int]
		f := cache.NewFile(0)
		file, pages, stored := make([]byte, size), make([]byte, size), map[int]byte{}
		f.Read(start, size, nil, epoch, 1)
		for step := range byte(40) {
			off := rapid.IntRange(0, size-1).Draw(t, "off")
			data := bytes.Repeat([]byte{step + 1}, rapid.IntRange(1, size-off).Draw(t, "len"))
			at := uint64(start + off)
			switch rapid.SampledFrom([]string{"store", "direct", "cached", "sync"}).Draw(t, "op") {
			case "store":
				for i, b := range data {
					pages[off+i], stored[off+i] = b, b
				}
			case "direct":
				f.Outdate(at, at+uint64(copy(file[off:], data)))
			case "cached":
				for i, b := range data {
					pages[off+i], file[off+i] = b, b
					delete(stored, off+i)
				}
				f.Write(at, data, epoch)
			case "sync":
				got := f.Changes(start, pages, epoch).Over(file)
				for i, b := range stored {
					file[i] = b
				}
				if !bytes.Equal(got, file) {
					t.Fatal("write-back lost a store or undid a write")
				}
				f.WrittenBack(start, pages)
				clear(stored)
			}
		}
	})
}

func TestDropKeepsPagesThatWereReadMeanwhile(t *testing.T) {
	var cache Cache[int]
	f, one := cache.NewFile(0), make([]byte, PageSize)
	f.Read(0, 2*PageSize, nil, 1, 7)
	ch, clock := cache.Oldest(), f.Clock()
	if !ch.Current(1) || ch.Current(2) || ch.Current(0) {
		t.Error("a chunk must be current in its own epoch only")
	}
	f.Read(PageSize, PageSize, nil, 0, 7)
	ch.Drop(clock)
	if f.Covers(0, one) || !f.Covers(PageSize, one) {
		t.Error("want only the base of the second page")
	}
	f.Clear()
	if cache.Bytes() != 0 || cache.Oldest() != nil {
		t.Errorf("%d bytes are left", cache.Bytes())
	}
}
