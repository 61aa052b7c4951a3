// Package frames compresses an object in frames that can be expanded one by one
// (docs/internals/erasure.md).
//
//	plain   |  frame 0  |  frame 1  |  frame 2  | 3 |
//	packed  |zstd|   raw     |zstd|3|                   and a Table
//
// Expanding is a stored format, which golden vectors pin. The bytes that the compressor makes are
// not, so the library may change them (CP3).
package frames

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// MaxFrameBytes is the largest size of a frame, and the usual one.
	MaxFrameBytes = 64 << 10
	entryBytes    = 6
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Table has the packed length and the checksum of each frame. A frame whose packed length equals its
// plain length is stored raw. Only Check and Expand accept a table that has not been checked.
type Table wire.FrameTable

// Count is the number of frames.
func (t *Table) Count() int { return len(t.Entries) / entryBytes }

// Check reports whether the table's sizes agree.
func (t *Table) Check() error {
	frameBytes := uint64(t.FrameBytes)
	if frameBytes == 0 || frameBytes > MaxFrameBytes || t.PlainBytes == 0 || t.PlainBytes > wire.MaxObjectBytes {
		return errors.New("frame table: its sizes are out of range")
	}
	if count := (t.PlainBytes + frameBytes - 1) / frameBytes; uint64(len(t.Entries)) != count*entryBytes {
		return errors.New("frame table: it does not have an entry for each frame")
	}
	for i := range t.Count() {
		if t.PackedLen(i) > t.PlainOff(i+1)-t.PlainOff(i) {
			return errors.New("frame table: a frame is longer than its plain bytes")
		}
	}
	return nil
}

// PlainOff is where frame i begins in the plain bytes. That of Count is their end.
func (t *Table) PlainOff(i int) uint64 { return min(uint64(i)*uint64(t.FrameBytes), t.PlainBytes) }

// PackedLen is the stored length of frame i.
func (t *Table) PackedLen(i int) uint64 {
	return uint64(binary.LittleEndian.Uint16(t.Entries[i*entryBytes:])) + 1
}

// PackedOff is where frame i begins in the packed bytes. That of Count is their end.
func (t *Table) PackedOff(i int) (off uint64) {
	for before := range i {
		off += t.PackedLen(before)
	}
	return off
}

// PackedBytes is the stored length of all frames.
func (t *Table) PackedBytes() uint64 { return t.PackedOff(t.Count()) }

func (t *Table) crc(i int) uint32 { return binary.LittleEndian.Uint32(t.Entries[i*entryBytes+2:]) }

func (t *Table) add(plain []byte, packedLen int) {
	t.Entries = binary.LittleEndian.AppendUint16(t.Entries, uint16(packedLen-1))
	t.Entries = binary.LittleEndian.AppendUint32(t.Entries, crc32.Checksum(plain, castagnoli))
	t.PlainBytes += uint64(len(plain))
}

// Span is consecutive frames of an object.
type Span struct {
	Table               Table // of only these frames
	PlainOff, PackedOff uint64
}

// Covering returns the frames that have the plain bytes in [off, end), which must not be empty.
func (t *Table) Covering(off, end uint64) Span {
	frameBytes := uint64(t.FrameBytes)
	first, stop := int(off/frameBytes), int((min(end, t.PlainBytes)+frameBytes-1)/frameBytes)
	part := Table{FrameBytes: t.FrameBytes, PlainBytes: t.PlainOff(stop) - t.PlainOff(first),
		Entries: t.Entries[first*entryBytes : stop*entryBytes]}
	return Span{Table: part, PlainOff: t.PlainOff(first), PackedOff: t.PackedOff(first)}
}
