package journal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"
)

// written returns a log of n records of the given size, each durable before the next.
func written(n, size int) (log []byte) {
	w := NewWriter(Mark{}, 1, DefaultLimits)
	for range n {
		w.Append(make([]byte, size))
		off, b, _ := w.Next()
		log = append(log, b...)
		w.Done(off)
	}
	return log
}

func TestScanLosesOnlyTheDamagedFrame(t *testing.T) {
	log := written(3, 16)
	for i := range log {
		log[i] ^= 0x40
		seen := 0
		for rec := range Scan(log, 0) {
			seen++
			if int(rec.Seq) == i/FrameBytes(16) {
				t.Fatalf("byte %d: the damaged frame passed", i)
			}
		}
		log[i] ^= 0x40
		if seen != 2 {
			t.Fatalf("byte %d: %d frames", i, seen)
		}
	}
}

func TestMissingObjectIsAHole(t *testing.T) {
	log := written(20, 512<<10)
	read := func(off Pos, n int) ([]byte, error) {
		if p := Pieces(off, n)[0]; p.Index != 1 && int(off) < len(log) {
			return log[off:min(len(log), int(off)+p.Len)], nil
		}
		return nil, nil
	}
	if _, err := Replay(read, Header{Inc: 1}, DefaultLimits, func(Record) error { return nil }); !errors.Is(err, ErrHole) {
		t.Errorf("got %v", err)
	}
}

func TestNewerHeaderIsToldFromDamage(t *testing.T) {
	b := Header{Inc: 1}.Encode()
	b[0]++
	sealed := binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if NewerHeader(b) || !NewerHeader(sealed) || NewerHeader(nil) {
		t.Errorf("damaged: %v, newer: %v", NewerHeader(b), NewerHeader(sealed))
	}
}
