package object

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// An object's history says which blocks and keys have changed since its earlier versions. It is the
// only proof that a copy of another version may repair one (R11). A checksum is none: all records of
// one length that embed their own CRC32C have the same CRC32C.

const (
	// HistoryXattr holds the history. The primary sets it in the entry that changes the object.
	HistoryXattr  = "osd.history"
	historyFormat = 1
	// maxHistoryBytes limits what a history adds to each overwrite.
	maxHistoryBytes = 512

	noCut = math.MaxUint64
)

// A span is the changes that have led to a version of an object, from the span before it. It omits
// appends, which change no byte that the earlier version has.
type span struct {
	version wire.Version
	size    uint64
	// cut is the lowest offset from which the object was truncated or extended with zeros.
	cut    uint64
	blocks packedSlots
	keys   packedSlots
}

// A history lists spans, the oldest first. That one has no changes, and nothing is known before it.
type history []span

func (h history) encode() []byte {
	b := append(make([]byte, 0, h.maxBytes()), historyFormat)
	for i := range h {
		s := &h[i]
		b = binary.AppendUvarint(b, s.version.Interval)
		b = binary.AppendUvarint(b, s.version.N)
		b = binary.AppendUvarint(b, s.size)
		b = binary.AppendUvarint(b, s.cut+1) // noCut is 0
		b = s.blocks.appendTo(b)
		b = s.keys.appendTo(b)
	}
	return b
}

// maxBytes estimates the encoded size.
func (h history) maxBytes() int {
	const numbersBytes = 14
	n := 1
	for i := range h {
		n += numbersBytes + len(h[i].blocks) + len(h[i].keys)
	}
	return n
}

// decodeHistory returns nil for an unknown encoding, which then proves nothing.
func decodeHistory(b []byte) history {
	if len(b) == 0 || b[0] != historyFormat {
		return nil
	}
	h := make(history, 0, 6)
	for b = b[1:]; len(b) > 0; {
		var s span
		for _, number := range [...]*uint64{&s.version.Interval, &s.version.N, &s.size, &s.cut} {
			v, n := binary.Uvarint(b)
			if n <= 0 {
				return nil
			}
			*number = v
			b = b[n:]
		}
		s.cut--
		var ok bool
		if s.blocks, b, ok = cutSlots(b); !ok {
			return nil
		}
		if s.keys, b, ok = cutSlots(b); !ok {
			return nil
		}
		h = append(h, s)
	}
	return h
}

// storedHistory decodes the xattr of an object that has version v. A primary of an older release leaves
// the xattr as it is. An interval has one primary, so that has happened if v is of a later interval.
func storedHistory(value []byte, v wire.Version) history {
	h := decodeHistory(value)
	if len(h) == 0 || h.last().version.Interval != v.Interval || v.Less(h.last().version) {
		return nil
	}
	return h
}

func (h history) last() *span { return &h[len(h)-1] }

// upTo ends a stored history at the object's present version.
func (h history) upTo(v wire.Version, size uint64) history {
	if len(h) > 0 && h.last().version == v {
		return h
	}
	return append(h, span{version: v, size: size, cut: noCut})
}

// cutInBlock reports whether a span has a cut in the block that contains off.
func (h history) cutInBlock(off uint64) bool {
	return slices.ContainsFunc(h, func(s span) bool { return s.cutInBlock(off) })
}

func (s *span) cutInBlock(off uint64) bool {
	return s.cut%BlockBytes != 0 && s.cut/BlockBytes == off/BlockBytes
}

// spanOf describes steps on an object of some size. Replaced says that none of its bytes is left.
func (h history) spanOf(steps []wire.ObjOp, size uint64) (s span, replaced bool) {
	var blocks, keys slots
	s = span{size: size, cut: noCut}
	resize := func(to uint64) {
		if to < s.size || to > s.size && s.size%BlockBytes != 0 {
			s.cut = min(s.cut, to, s.size)
		}
		s.size = to
	}
	for i := range steps {
		switch m := &steps[i]; m.Kind {
		case wire.ObjWrite, wire.ObjZero, wire.ObjDamage:
			end := m.Off + m.Len
			if m.Kind == wire.ObjWrite {
				end = m.Off + uint64(len(m.Data))
				resize(max(s.size, m.Off))
			}
			// The rest of a block that was cut counts as zeros, so an append there is recorded.
			if m.Off < s.size || s.cutInBlock(m.Off) || h.cutInBlock(m.Off) {
				blocks.addBytes(m.Off, end)
			}
			replaced = replaced || m.Off == 0 && size > 0 && end >= size
			if m.Kind == wire.ObjWrite {
				s.size = max(s.size, end)
			}
		case wire.ObjTruncate:
			resize(m.Off)
		case wire.ObjOmapSet:
			for k := range m.Pairs {
				keys.add(keySlot(m.Pairs[k].Key))
			}
		case wire.ObjOmapRemove, wire.ObjOmapDamage:
			for _, key := range m.Keys {
				keys.add(keySlot(key))
			}
		case wire.ObjOmapClear:
			keys.fill()
		}
	}
	s.blocks = blocks.pack()
	s.keys = keys.pack()
	return s, replaced || s.cut == 0
}

// join merges span i into the next one. Copies whose versions lie between the two lose some proofs.
func (h history) join(i int) history {
	next := &h[i+1]
	next.cut = min(next.cut, h[i].cut)
	next.blocks = next.blocks.union(h[i].blocks)
	next.keys = next.keys.union(h[i].keys)
	return slices.Delete(h, i, i+1)
}

// oldestJoinable finds the first two spans of the last interval that end no later than v.
func (h history) oldestJoinable(v wire.Version) (int, bool) {
	for i := 1; i+1 < len(h); i++ {
		if h[i].version.Interval == h.last().version.Interval {
			return i, !v.Less(h[i+1].version)
		}
	}
	return 0, false
}

// shorten keeps the versions at which a replica may have stopped: those that it had not acknowledged,
// in this interval or at the end of an earlier one.
func (h history) shorten(p Progress) history {
	for i, ok := h.oldestJoinable(p.Everywhere); ok; i, ok = h.oldestJoinable(p.Everywhere) {
		h = h.join(i)
	}
	for len(h) > 2 && h.maxBytes() > maxHistoryBytes {
		i, ok := h.oldestJoinable(p.Committed)
		if !ok {
			i = 1
		}
		h = h.join(i)
	}
	return h
}

// Progress is how far the replicas of a PG have come.
type Progress struct {
	Committed  wire.Version
	Everywhere wire.Version // the learners have it too
}

// historyStep returns the step that brings an object's xattr up to date, if the steps of entry v
// need one. Appends need none, except for the first of an interval.
func historyStep(value []byte, before Stat, v wire.Version, steps []wire.ObjOp, p Progress) (wire.ObjOp, bool) {
	h := storedHistory(value, before.Version)
	s, replaced := h.spanOf(steps, before.Size)
	s.version = v
	hasKeys := func(s span) bool { return len(s.keys) > 0 }
	switch current := len(h) > 0 && before.Version.Interval == v.Interval; {
	case replaced && !hasKeys(s) && !slices.ContainsFunc(h, hasKeys):
		return wire.ObjOp{Kind: wire.ObjRmXattr, Key: HistoryXattr}, len(value) > 0
	case current && s.cut == noCut && len(s.blocks)+len(s.keys) == 0:
		return wire.ObjOp{}, false
	case !current:
		h = h.upTo(before.Version, before.Size)
	}
	value = append(h, s).shorten(p).encode()
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: HistoryXattr, Data: value, DataLen: uint32(len(value))}, true
}

// WithHistory returns the steps of entry v, and one that updates the object's history.
func (c *Collection) WithHistory(name string, v wire.Version, steps []wire.ObjOp, p Progress) []wire.ObjOp {
	before, exists := c.Stat(name)
	if !exists || slices.ContainsFunc(steps, func(m wire.ObjOp) bool { return m.Kind == wire.ObjRemove }) {
		return steps
	}
	value, _ := c.store.Xattr(c.pg, name, HistoryXattr)
	if step, needed := historyStep(value, before, v, steps, p); needed {
		return append(slices.Clip(steps), step)
	}
	return steps
}

// historyOf returns that of a local object.
func (c *Collection) historyOf(name string, st Stat) history {
	value, _ := c.store.Xattr(c.pg, name, HistoryXattr)
	return storedHistory(value, st.Version).upTo(st.Version, st.Size)
}

// historyOfCopy returns that of a copy, or of pieces.
func historyOfCopy(cp *wire.ObjCopy) history {
	var value []byte
	if i := slices.IndexFunc(cp.Xattrs, func(kv wire.KV) bool { return kv.Key == HistoryXattr }); i >= 0 {
		value = cp.Xattrs[i].Val
	}
	return storedHistory(value, cp.Version).upTo(cp.Version, cp.Size)
}
