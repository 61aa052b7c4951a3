package osdsim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// With Options.Compress, the coded pool is also compressed, and its transactions are checked against
// CP1, CP4 and CP5 of docs/internals/erasure.md. The writers' models check CP2.

// frameBytes is small, so that the small objects have several frames, and some span two shards.
const frameBytes = 2 * blockBytes

// compress gives a third of the pools copies in place of their erasure code.
func (p *codedPool) compress() {
	p.profile.Compression = clustermap.CompressionOn
	if p.w.fate.IntN(3) == 0 {
		p.profile.K, p.profile.M = 1, 2
	}
}

// variedCompression changes the pool as `pool set` can. Copies have two parity shards, which no profile
// here exceeds.
func (p *codedPool) variedCompression(c clustermap.Coding, switches bool) clustermap.Coding {
	switch {
	case switches && c.Compresses():
		c.Compression, c.Off = clustermap.CompressionOff, c.Copies()
	case switches:
		c.Compression, c.Off = clustermap.CompressionOn, false
	default:
		c.K, c.M, c.Off = 1+p.w.fate.IntN(max(p.profile.K, 2)), p.profile.M, false
		if c.K == 1 {
			c.M, c.Compression = 2, clustermap.CompressionOn
		}
	}
	return c
}

// mixIn turns none, some or most of a write's random bytes into text and zeros.
func (x *codedWriter) mixIn(b []byte) {
	fate := x.p.w.fate
	randomInFour := []int{0, 1, 2, 4}[fate.IntN(4)]
	for len(b) > 0 {
		run := b[:min(len(b), 1+fate.IntN(3*blockBytes))]
		b = b[len(run):]
		switch {
		case fate.IntN(4) < randomInFour:
		case fate.IntN(5) == 0:
			clear(run)
		default:
			for i := range run {
				run[i] = "eta\n"[run[i]>>6]
			}
		}
	}
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	decoder    = newDecoder()
)

func newDecoder() *zstd.Decoder {
	d, err := zstd.NewReader(nil)
	must.NoErr(err, "create a zstd decoder")
	return d
}

// packedLengths reads a frame table as docs/formats.md describes it.
func packedLengths(t *wire.FrameTable) (lengths []int, sum int) {
	for entry := range slices.Chunk(t.Entries, 6) {
		n := int(binary.LittleEndian.Uint16(entry)) + 1
		lengths, sum = append(lengths, n), sum+n
	}
	return lengths, sum
}

// expandAsDocumented follows docs/formats.md, and shares no code with the OSD but zstd.
func expandAsDocumented(t *wire.FrameTable, packed []byte) (plain []byte, err error) {
	lengths, sum := packedLengths(t)
	if sum > len(packed) || bytes.Count(packed[sum:], []byte{0}) != len(packed)-sum {
		return nil, fmt.Errorf("%d bytes are not %d bytes of frames and zeros", len(packed), sum)
	}
	for i, n := range lengths {
		frame, want := packed[:n], min(int(t.FrameBytes), int(t.PlainBytes)-len(plain))
		packed = packed[n:]
		if n != want {
			if frame, err = decoder.DecodeAll(frame, nil); err != nil {
				return nil, err
			}
		}
		if len(frame) != want || crc32.Checksum(frame, castagnoli) != binary.LittleEndian.Uint32(t.Entries[6*i+2:]) {
			return nil, fmt.Errorf("frame %d has another length or checksum", i)
		}
		plain = append(plain, frame...)
	}
	return plain, nil
}

// checkSaving compares a new compressed generation with replicas and with plain shards.
func (p *codedPool) checkSaving(object string, m *blockMap) {
	room := func(bytes int) int {
		row := m.K * blockBytes
		return (m.K + m.M) * ((bytes + row - 1) / row) * blockBytes
	}
	replicated := 0
	for _, b := range m.Blocks {
		replicated += bits.OnesCount8(b) * blockBytes * p.pool().Size
	}
	_, packed := packedLengths(m.Frames)
	if plain := min(replicated, room(int(m.Size))); 8*room(packed) > 7*plain {
		p.w.fail("CP4: %s takes %d bytes compressed, and %d otherwise", object, room(packed), plain)
	}
}

// checkAttempt looks at an entry before it is applied. One that only notes a failed attempt to compress
// must not follow such a note.
func (p *codedPool) checkAttempt(n *node, t *osd.Txn, old *blockMap) {
	name, muts := t.Objs[0].Name, t.Objs[0].Muts
	if len(muts) != 1 || muts[0].Kind != wire.ObjSetXattr {
		return
	}
	before, _ := n.store.Xattr(t.PG, name, muts[0].Key)
	st, _ := n.store.Stat(t.PG, name)
	repeated := false
	switch muts[0].Key {
	case "ec.tried":
		p.w.res.Tried++
		version := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, st.Version.Interval), st.Version.N)
		repeated = bytes.Equal(before, version)
	case "ec.map":
		repeated = old != nil && old.Tried && bytes.Equal(before, muts[0].Data)
	}
	if repeated {
		p.w.fail("CP5: %s has not changed since it did not shrink, and was tried again", name)
	}
}

// readFrames is readDirect for a reply with frames.
func (x *codedWriter) readFrames(q *clientOp, m *wire.OSDReply, data []byte) {
	w, size, read := x.p.w, uint64(len(data)), q.ops[0]
	if !q.locateFrames {
		w.fail("CP6: an older mount is sent to the frames of %s", x.name)
	}
	want := slices.Clone(data[min(read.Off, size):min(read.Off+read.Len, size)])
	parts, left := make([][]byte, len(m.Shards)), len(m.Shards)
	arrived := func() {
		w.res.DirectFrames++
		plain, err := expandAsDocumented(&m.Frames.Table, slices.Concat(parts...))
		if err != nil || !bytes.Equal(plain[m.Frames.Off:][:m.Frames.Len], want) {
			w.fail("EC9: the frames of %s have other bytes than the object had (%v)", x.name, err)
		}
	}
	for i, r := range m.Shards {
		w.after(w.between(0, []int64{ms, 2 * second}[w.fate.IntN(2)]), func() {
			x.askHolder(x.name, 0, r, func(got []byte) {
				parts[i] = slices.Clone(got)
				left--
				if left == 0 {
					arrived()
				}
			})
		})
	}
}
