package object

import (
	"encoding/binary"
	"math/bits"
)

// slotCount gives each block of an object of 4 MiB a slot of its own.
const slotCount = 1024

// slots is a set of blocks or of omap keys. Members may share a slot, so it can only prove that one
// is not in the set.
type slots [slotCount / 64]uint64

func blockSlot(off uint64) uint64 { return off / BlockBytes % slotCount }

// keySlot is derived from the key's 64-bit FNV-1a.
func keySlot(key string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	return (h ^ h>>32) % slotCount
}

func (s *slots) add(slot uint64) { s[slot/64] |= 1 << (slot % 64) }

func (s *slots) has(slot uint64) bool { return s[slot/64]>>(slot%64)&1 != 0 }

// addBytes adds the blocks that the bytes [off, end) touch.
func (s *slots) addBytes(off, end uint64) {
	for at := off / BlockBytes * BlockBytes; at < min(end, off+slotCount*BlockBytes); at += BlockBytes {
		s.add(blockSlot(at))
	}
}

func (s *slots) fill() {
	for i := range s {
		s[i] = ^uint64(0)
	}
}

// packedSlots is the stored form of a set: 16 bits that say which words are not zero, and those words.
type packedSlots []byte

func (s *slots) pack() packedSlots {
	var used uint16
	for i, word := range s {
		if word != 0 {
			used |= 1 << i
		}
	}
	if used == 0 {
		return nil
	}
	p := binary.LittleEndian.AppendUint16(make([]byte, 0, 2+8*bits.OnesCount16(used)), used)
	for _, word := range s {
		if word != 0 {
			p = binary.LittleEndian.AppendUint64(p, word)
		}
	}
	return p
}

// addPacked adds the members of another set.
func (s *slots) addPacked(p packedSlots) {
	if len(p) == 0 {
		return
	}
	words := p[2:]
	for used := binary.LittleEndian.Uint16(p); used != 0; used &= used - 1 {
		s[bits.TrailingZeros16(used)] |= binary.LittleEndian.Uint64(words)
		words = words[8:]
	}
}

func (p packedSlots) union(other packedSlots) packedSlots {
	var s slots
	s.addPacked(p)
	s.addPacked(other)
	return s.pack()
}

func (p packedSlots) appendTo(b []byte) []byte {
	if len(p) == 0 {
		return append(b, 0, 0)
	}
	return append(b, p...)
}

// cutSlots takes a set from the front of b, and reports whether b has a whole one.
func cutSlots(b []byte) (p packedSlots, rest []byte, ok bool) {
	if len(b) < 2 {
		return nil, nil, false
	}
	switch n := 2 + 8*bits.OnesCount16(binary.LittleEndian.Uint16(b)); {
	case n > len(b):
		return nil, nil, false
	case n == 2:
		return nil, b[n:], true
	default:
		return b[:n:n], b[n:], true
	}
}
