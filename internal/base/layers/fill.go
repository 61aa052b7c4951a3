package layers

import (
	"bytes"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// changeBytes is about the most that one Change carries.
const changeBytes = 2 << 20

// filler builds the changes that add to one layer.
type filler struct {
	layer
	store   Store
	name    string
	fresh   bool            // the store does not have it
	edited  bool            // its record
	lost    lostdata.Ranges // among the blocks that it has taken
	revived bool            // some of those blocks are from an older copy of the PG
	changes []Change
	bytes   int // in the last change
}

// create begins a layer. It replaces any that an interrupted plan has left behind.
func create(s Store, name string, record layer) *filler {
	f := &filler{layer: record, store: s, name: name, fresh: true, edited: true}
	if _, _, exists := s.Stat(name); exists {
		f.add(wire.ObjOp{Kind: wire.ObjRemove}, 0)
	}
	return f
}

func open(s Store, name string) (*filler, error) {
	record, err := layerOf(s, name)
	record.Blocks = slices.Clone(record.Blocks)
	return &filler{layer: record, store: s, name: name}, err
}

func (f *filler) add(m wire.ObjOp, bytes int) {
	if len(f.changes) == 0 || f.bytes > 0 && f.bytes+bytes > changeBytes {
		f.changes, f.bytes = append(f.changes, Change{Name: f.name}), 0
	}
	last := &f.changes[len(f.changes)-1]
	last.Muts, f.bytes = append(last.Muts, m), f.bytes+bytes
}

// finish writes the record last, so that it names no block before that is stored.
func (f *filler) finish() []Change {
	if lost := f.lost; len(lost) > 0 {
		if !f.fresh {
			lost = lost.Union(lostOf(f.store, f.name))
		}
		if len(lost) > lostdata.MaxRanges {
			lost = lost.Blocks()
		}
		f.add(lost.Step(), 0)
	}
	if f.revived {
		f.add(lostdata.RevivedStep(), 0)
	}
	if f.edited {
		f.add(f.layer.store(), 0)
	}
	return f.changes
}

// copyBlocks takes the blocks that it lacks, of those that [off, end) touches in another object.
func (f *filler) copyBlocks(source string, off, end uint64) error {
	if end = min(end, f.Size); f.Whole || off >= end {
		return nil
	}
	off, end = off/blockBytes*blockBytes, min((end+blockBytes-1)/blockBytes*blockBytes, f.Size)
	lost := lostOf(f.store, source)
	_, revived := f.store.Xattr(source, lostdata.RevivedXattr)
	for from, to := range runs(off, end, func(block uint64) bool { return !f.Blocks.has(block) }) {
		f.lost = f.lost.Union(lost.Within(from, to-from))
		f.revived = f.revived || revived
		for at, stop := range stored(f.store.Extents(source), from, to) {
			if err := f.copyBytes(source, at, stop, changeBytes); err != nil {
				return err
			}
		}
		for ; from < to; from += blockBytes {
			f.Blocks, f.edited = f.Blocks.with(from/blockBytes), true
		}
	}
	return nil
}

func (f *filler) copyBytes(source string, off, end, piece uint64) error {
	if err := f.store.Read(source, off, nil); err != nil { // a store that must not wait refuses before the allocation
		return err
	}
	for ; off < end; off += piece {
		n := min(piece, end-off)
		data := make([]byte, n)
		switch err := f.store.Read(source, off, data); {
		case err != nil && !errors.Is(err, ErrLost):
			return err
		case err != nil && n > blockBytes:
			if err := f.copyBytes(source, off, off+n, blockBytes); err != nil {
				return err
			}
		default:
			f.add(wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: data, DataLen: uint32(n)}, len(data))
			if err != nil {
				f.add(wire.ObjOp{Kind: wire.ObjDamage, Off: off, Len: n}, 0)
			}
			if errors.Is(err, ErrGone) {
				f.lost = f.lost.Union(lostdata.Between(off, off+n))
			}
		}
	}
	return nil
}

// lacks reports whether the layer has no value of a key.
func (f *filler) lacks(key string) (bool, error) {
	if f.Whole || f.fresh {
		return !f.Whole, nil
	}
	have, err := f.store.OmapGet(f.name, []string{key})
	if errors.Is(err, ErrLost) {
		return false, nil
	}
	return len(have) == 0, err
}

func (f *filler) setKey(key string, value []byte) {
	f.add(wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: value}}}, len(key)+len(value)+blockBytes/4)
}

// OldValue is how a layer stores the value that a key had in the head.
func OldValue(value []byte) []byte { return present(value) }

// ParseOldValue returns the value that a key had in the head, and false if it was absent.
func ParseOldValue(stored []byte) (value []byte, present bool) {
	return bytes.CutPrefix(stored, []byte{1})
}

func present(value []byte) []byte { return append([]byte{1}, value...) }

// copyKey takes the value of a key from the head, unless it has one.
func (f *filler) copyKey(head, key string) error {
	if lacks, err := f.lacks(key); !lacks || err != nil {
		return err
	}
	switch old, err := f.store.OmapGet(head, []string{key}); {
	case errors.Is(err, ErrLost):
		f.add(wire.ObjOp{Kind: wire.ObjOmapDamage, Keys: []string{key}}, len(key))
	case err != nil:
		return err
	case len(old) == 0:
		f.setKey(key, []byte{0})
	default:
		f.setKey(key, present(old[0].Val))
	}
	return nil
}

// copyOmap takes all values that it lacks from another object, by way of encode.
func (f *filler) copyOmap(source string, encode func([]byte) []byte) error {
	for after, more := "", !f.Whole; more; {
		pairs, further, err := f.store.OmapRange(source, after, pageKeys)
		more = further
		if err != nil {
			return err
		}
		for _, kv := range pairs {
			after = kv.Key
			if lacks, err := f.lacks(kv.Key); err != nil {
				return err
			} else if lacks {
				f.setKey(kv.Key, encode(kv.Val))
			}
		}
	}
	return nil
}

// copyHead makes the layer independent of the head.
func (f *filler) copyHead(head string) error {
	if err := f.copyBlocks(head, 0, f.Size); err != nil {
		return err
	}
	if err := f.copyOmap(head, present); err != nil {
		return err
	}
	f.Whole, f.edited = true, f.edited || !f.Whole
	return nil
}

// shrink returns the steps that free what a removed head holds needlessly, if this is its newest layer.
func (f *filler) shrink(head string) (muts []wire.ObjOp) {
	if f.Whole {
		return []wire.ObjOp{{Kind: wire.ObjRemove}}
	}
	size, _, _ := f.store.Stat(head)
	if end := (f.Size + blockBytes - 1) / blockBytes * blockBytes; size > end {
		muts, size = append(muts, wire.ObjOp{Kind: wire.ObjTruncate, Off: end}), end
	}
	for from, to := range runs(0, size, f.Blocks.has) {
		muts = append(muts, wire.ObjOp{Kind: wire.ObjZero, Off: from, Len: to - from})
	}
	return muts
}
