package frames

import (
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// compressor is a zstd encoder with room for its output.
type compressor struct {
	encoder *zstd.Encoder
	out     []byte
}

// compressors use the fastest level. Entropy coding of all literals also shrinks floating-point
// data, which has few matches. The table has a checksum, so zstd needs none.
var compressors = sync.Pool{New: func() any {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithAllLitEntropyCompression(true), zstd.WithEncoderCRC(false), zstd.WithWindowSize(MaxFrameBytes),
		zstd.WithSingleSegment(true))
	must.NoErr(err, "create a zstd encoder")
	return &compressor{encoder: e}
}}

// shortest returns the frame compressed, or itself if that is no shorter. The result is valid until
// the next call.
func (c *compressor) shortest(frame []byte) []byte {
	c.out = c.encoder.EncodeAll(frame, c.out[:0])
	if len(c.out) < len(frame) {
		return c.out
	}
	return frame
}

// Packer compresses data in steps, so that its caller can pause.
type Packer struct {
	table  Table
	left   []byte
	packed []byte
}

// NewPacker returns one that packs plain into room, which must be at least as long.
func NewPacker(plain, room []byte, frameBytes uint32) *Packer {
	return &Packer{table: Table{FrameBytes: frameBytes}, left: plain, packed: room[:0]}
}

// Pack packs up to so many more frames.
func (p *Packer) Pack(frames int) {
	c, _ := compressors.Get().(*compressor)
	defer compressors.Put(c)
	for ; frames > 0 && !p.Done(); frames-- {
		frame := p.left[:min(len(p.left), int(p.table.FrameBytes))]
		stored := c.shortest(frame)
		p.table.add(frame, len(stored))
		p.packed, p.left = append(p.packed, stored...), p.left[len(frame):]
	}
}

// Done reports whether all frames are packed.
func (p *Packer) Done() bool { return len(p.left) == 0 }

// Result returns the frames that are packed so far.
func (p *Packer) Result() (*Table, []byte) { return &p.table, p.packed }
