package object

import "github.com/capstan-fs/capstan/wire"

// A proof says which blocks and keys of a damaged object another copy has too. Both descend from one
// version, their base, and neither has changed those since. The other copy may be older or newer, or
// have entries that were cut later. The zero proof proves nothing.
type proof struct {
	related  bool
	baseSize uint64
	size     uint64 // of the damaged object
	cut      uint64 // of the damaged object, since the base
	otherCut uint64
	blocks   slots // changed in either
	keys     slots
}

// commonBase finds the newest version that both histories reach back to. The versions of one interval
// form a chain (R3), so an object that has had one of them has had the earlier ones.
func commonBase(a, b history) (base span, found bool) {
	for _, x := range a {
		for _, y := range b {
			older := x
			if y.version.Less(x.version) {
				older = y
			}
			v := older.version
			known := !v.Less(a[0].version) && !v.Less(b[0].version)
			if known && v.Interval != 0 && x.version.Interval == y.version.Interval && base.version.Less(v) {
				base = older
				found = true
			}
		}
	}
	return base, found
}

// prove compares the history of a damaged object with that of another copy.
func prove(damaged, other history) proof {
	base, found := commonBase(damaged, other)
	if !found {
		return proof{}
	}
	p := proof{related: true, baseSize: base.size, size: damaged.last().size}
	p.cut = p.addChanges(damaged, base.version)
	p.otherCut = p.addChanges(other, base.version)
	return p
}

// addChanges adds the spans that end after the base, and returns their lowest cut.
func (p *proof) addChanges(h history, base wire.Version) (cut uint64) {
	cut = noCut
	for _, s := range h {
		if base.Less(s.version) {
			p.blocks.addPacked(s.blocks)
			p.keys.addPacked(s.keys)
			cut = min(cut, s.cut)
		}
	}
	return cut
}

// block returns the damaged object's block at off, given the other copy's bytes there.
func (p *proof) block(off uint64, other []byte) ([]byte, bool) {
	end := min(off+BlockBytes, p.size)
	kept := min(end, p.baseSize, p.cut)
	restIsZeros := kept == end || kept == p.cut
	if !p.related || kept <= off || !restIsZeros || p.otherCut < kept || p.blocks.has(blockSlot(off)) ||
		uint64(len(other)) < kept-off {
		return nil, false
	}
	b := make([]byte, end-off)
	copy(b, other[:kept-off])
	return b, true
}

// key reports whether both have the same value of an omap key.
func (p *proof) key(key string) bool { return p.related && !p.keys.has(keySlot(key)) }
