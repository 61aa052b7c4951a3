package object

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// Repairs from a copy of another version, as far as the histories allow (R11).

// blocksOf yields the offset and the bytes of each block of a copy.
func blocksOf(cp *wire.ObjCopy) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		data := cp.Data
		for _, e := range cp.Extents {
			for at := uint64(0); at < e.Len && e.Off%BlockBytes == 0; at += BlockBytes {
				if !yield(e.Off+at, data[at:min(at+BlockBytes, e.Len)]) {
					return
				}
			}
			data = data[e.Len:]
		}
	}
}

// addData appends bytes to a copy, after those that it has.
func addData(cp *wire.ObjCopy, off uint64, data []byte) {
	cp.Data = append(cp.Data, data...)
	if k := len(cp.Extents) - 1; k >= 0 && cp.Extents[k].Off+cp.Extents[k].Len == off {
		cp.Extents[k].Len += uint64(len(data))
	} else {
		cp.Extents = append(cp.Extents, wire.Extent{Off: off, Len: uint64(len(data))})
	}
}

// PiecesOf reduces a sound copy to the wanted blocks and keys.
func PiecesOf(whole *wire.ObjCopy, want wire.Pieces) *wire.ObjCopy {
	cp := &wire.ObjCopy{Name: whole.Name, Absent: whole.Absent, Version: whole.Version, Size: whole.Size, Xattrs: whole.Xattrs}
	parts := lostdata.Ranges(nil).Union(want.Parts)
	for off, data := range blocksOf(whole) {
		if parts.Touches(off, BlockBytes) {
			addData(cp, off, data)
		}
	}
	keys := slices.Sorted(slices.Values(want.Keys))
	for _, kv := range whole.Omap {
		if _, wanted := slices.BinarySearch(keys, kv.Key); wanted {
			cp.Omap = append(cp.Omap, kv)
		}
	}
	return cp
}

// provenPieces returns those pieces of another version that the local object should have too.
func (c *Collection) provenPieces(local Stat, other *wire.ObjCopy) *wire.ObjCopy {
	cp := &wire.ObjCopy{Name: other.Name, Version: local.Version, Size: local.Size}
	p := c.rules.prove(c.historyOf(cp.Name, local), historyOfCopy(other))
	for off, data := range blocksOf(other) {
		if b, ok := p.block(off, data); ok {
			addData(cp, off, b)
		}
	}
	for _, kv := range other.Omap {
		if p.key(kv.Key) {
			cp.Omap = append(cp.Omap, kv)
		}
	}
	return cp
}

// KeepGoodPieces completes a damaged copy from the local object, which it is about to replace. It
// waits for the disk, but reads only blocks and keys that may be the last good ones.
func (c *Collection) KeepGoodPieces(cp *wire.ObjCopy) {
	if !cp.Damaged() {
		return
	}
	local, exists := c.Stat(cp.Name)
	if !exists {
		return
	}
	p := c.rules.prove(historyOfCopy(cp), c.historyOf(cp.Name, local))
	if p.related {
		c.keepGoodBlocks(cp, &p)
		c.keepGoodKeys(cp, &p)
	}
}

func (c *Collection) keepGoodBlocks(cp *wire.ObjCopy, p *proof) {
	bad := lostdata.Ranges(nil).Union(cp.Bad)
	cp.Data = bytes.Clone(cp.Data)
	own := make([]byte, BlockBytes)
	for off, data := range blocksOf(cp) {
		if !bad.Touches(off, 1) {
			continue
		}
		n, err := c.store.Read(c.pg, cp.Name, off, own)
		if err != nil { // it is bad here too
			continue
		}
		if b, ok := p.block(off, own[:n]); ok {
			copy(data, b)
			bad = bad.Without(off, BlockBytes)
		}
	}
	cp.Bad = bad
}

func (c *Collection) keepGoodKeys(cp *wire.ObjCopy, p *proof) {
	var bad []string
	cp.Omap = slices.Clone(cp.Omap)
	for _, key := range cp.BadKeys {
		if own, err := c.store.OmapGet(c.pg, cp.Name, []string{key}); err == nil && len(own) == 1 && p.key(key) {
			cp.Omap = append(cp.Omap, own[0])
		} else {
			bad = append(bad, key)
		}
	}
	cp.BadKeys = bad
	slices.SortFunc(cp.Omap, func(a, b wire.KV) int { return cmp.Compare(a.Key, b.Key) })
}
