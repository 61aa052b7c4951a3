package frames

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// ErrCorrupt says that frames do not expand to the bytes that their table describes.
var ErrCorrupt = errors.New("a compressed frame is corrupt")

// decoders start no goroutine, and stop at the size of a frame whatever its header claims.
var decoders = sync.Pool{New: func() any {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxFrameBytes),
		zstd.WithDecodeAllCapLimit(true))
	must.NoErr(err, "create a zstd decoder")
	return d
}}

// Expand fills plain, which has PlainBytes, from the packed frames. Each must come to its exact
// length and checksum (CP2).
func (t *Table) Expand(plain, packed []byte) error {
	if err := t.Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if uint64(len(plain)) != t.PlainBytes || uint64(len(packed)) != t.PackedBytes() {
		return fmt.Errorf("%w: %d packed and %d plain bytes do not fit the table", ErrCorrupt, len(packed), len(plain))
	}
	d, _ := decoders.Get().(*zstd.Decoder)
	defer decoders.Put(d)
	for i := range t.Count() {
		// The decoder is faster with room after the frame, which the next one then overwrites.
		frame, n := plain[t.PlainOff(i):t.PlainOff(i+1):len(plain)], t.PackedLen(i)
		if err := expandFrame(d, frame, packed[:n]); err != nil {
			return fmt.Errorf("%w: frame %d: %w", ErrCorrupt, i, err)
		}
		if crc32.Checksum(frame, castagnoli) != t.crc(i) {
			return fmt.Errorf("%w: frame %d has a wrong checksum", ErrCorrupt, i)
		}
		packed = packed[n:]
	}
	return nil
}

func expandFrame(d *zstd.Decoder, plain, packed []byte) error {
	if len(packed) == len(plain) {
		copy(plain, packed)
		return nil
	}
	out, err := d.DecodeAll(packed, plain[:0])
	switch {
	case err != nil:
		return err
	case len(out) != len(plain):
		return fmt.Errorf("it has %d bytes, not %d", len(out), len(plain))
	case &out[0] != &plain[0]: // the decoder has wanted more room
		copy(plain, out)
	}
	return nil
}

// Verify expands all frames and compares them with the plain bytes (CP1).
func (t *Table) Verify(plain, packed []byte) error {
	if t.Check() != nil || uint64(len(plain)) != t.PlainBytes || uint64(len(packed)) != t.PackedBytes() {
		return fmt.Errorf("%w: the table does not fit the data", ErrCorrupt)
	}
	const framesAtOnce = 4
	step := framesAtOnce * uint64(t.FrameBytes)
	scratch := make([]byte, step)
	for off := uint64(0); off < t.PlainBytes; off += step {
		s := t.Covering(off, off+step)
		got := scratch[:s.Table.PlainBytes]
		if err := s.Table.Expand(got, packed[s.PackedOff:][:s.Table.PackedBytes()]); err != nil {
			return err
		}
		if !bytes.Equal(got, plain[off:][:len(got)]) {
			return fmt.Errorf("%w: the frames at %d expand to other bytes", ErrCorrupt, off)
		}
	}
	return nil
}
