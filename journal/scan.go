package journal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"
)

// Scan yields the intact frames in b, which is stored at base, and passes over damage between them.
// With each comes the position that its writer knew to be durable. The caller must decide which are
// left over from an earlier writer.
func Scan(b []byte, base Pos) iter.Seq2[Record, Pos] {
	return func(yield func(Record, Pos) bool) {
		for i := 0; i < len(b); {
			skip := bytes.Index(b[i:], []byte(frameMagic))
			if skip < 0 {
				return
			}
			i += skip
			f, ok := parse(b[i:])
			if !ok || f.pos != base+Pos(i) || len(b)-i-HeaderBytes < int(f.length) || !f.intact(b[i:]) {
				i++
				continue
			}
			n := FrameBytes(int(f.length))
			rec := Record{Pos: f.pos, End: f.pos + Pos(n), Seq: f.seq, Inc: f.inc, Data: b[i+HeaderBytes:][:f.length]}
			if !yield(rec, f.durable) {
				return
			}
			i += n
		}
	}
}

// NewerHeader reports whether b is the intact header of a later version, and not a damaged one.
func NewerHeader(b []byte) bool {
	n := len(b) - 4
	return n > 0 && b[0] > headerVersion && crc32.Checksum(b[:n], castagnoli) == binary.LittleEndian.Uint32(b[n:])
}
