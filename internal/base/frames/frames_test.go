package frames

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func text(n int) []byte {
	var b []byte
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "%d,sensor-%d,%d,ok\n", 1_700_000_000+i, i%17, i*i%9973)
	}
	return b[:n]
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

func pack(plain []byte, frameBytes uint32) (*Table, []byte) {
	p := NewPacker(plain, make([]byte, len(plain)), frameBytes)
	for !p.Done() {
		p.Pack(3)
	}
	return p.Result()
}

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Stored data depends on this, so it must never change. The first frame was made by the zstd program,
// and the second is raw.
func TestGoldenFramesExpand(t *testing.T) {
	table := Table{FrameBytes: 4096, PlainBytes: 4099, Entries: unhex(t, "1800f95cd4240200225dc1af")}
	packed := unhex(t, "28b52ffd60000f7d0000406361707374616e200100f59f5fb8656e64")
	want := append(bytes.Repeat([]byte("capstan "), 512), "end"...)
	got := make([]byte, len(want))
	if err := table.Expand(got, packed); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %.20q: %v", got, err)
	}
}

func TestAnyRangeExpandsFromItsOwnFrames(t *testing.T) {
	plain := slices.Concat(text(100_000), noise(200_000), make([]byte, 150_000), text(8753))
	table, packed := pack(plain, MaxFrameBytes)
	if table.PackedLen(2) != MaxFrameBytes || table.PackedLen(5) > 100 || len(packed) > 240_000 {
		t.Errorf("random bytes take %d, zeros %d and all %d", table.PackedLen(2), table.PackedLen(5), len(packed))
	}
	size := uint64(len(plain))
	edges := []uint64{0, 1, MaxFrameBytes - 1, MaxFrameBytes, MaxFrameBytes + 1, 3 * MaxFrameBytes, size - 1, size}
	for i, off := range edges {
		for _, end := range edges[i+1:] {
			s := table.Covering(off, end)
			got := make([]byte, s.Table.PlainBytes)
			err := s.Table.Expand(got, packed[s.PackedOff:][:s.Table.PackedBytes()])
			if err != nil || !bytes.Equal(got[off-s.PlainOff:end-s.PlainOff], plain[off:end]) {
				t.Errorf("%d to %d: %v", off, end, err)
			}
			if off-s.PlainOff >= MaxFrameBytes || s.PlainOff+s.Table.PlainBytes-end >= MaxFrameBytes {
				t.Errorf("%d to %d takes %d frames", off, end, s.Table.Count())
			}
		}
	}
}

func TestNoFlippedByteGivesWrongData(t *testing.T) {
	plain := slices.Concat(text(4096), noise(300))
	table, packed := pack(plain, 4096)
	for _, stored := range [][]byte{packed, table.Entries} {
		for i := range stored {
			stored[i] ^= 0x10
			got := make([]byte, len(plain))
			if err := table.Expand(got, packed); !errors.Is(err, ErrCorrupt) && !bytes.Equal(got, plain) {
				t.Errorf("byte %d of %d: wrong data, and the error %v", i, len(stored), err)
			}
			stored[i] ^= 0x10
		}
	}
}

func TestVerifyComparesWithThePlainBytes(t *testing.T) {
	plain := text(300_000)
	table, packed := pack(plain, MaxFrameBytes)
	if err := table.Verify(plain, packed); err != nil {
		t.Error(err)
	}
	plain[len(plain)-1]++
	if err := table.Verify(plain, packed); !errors.Is(err, ErrCorrupt) {
		t.Errorf("frames of other bytes: %v", err)
	}
}

// A stream has no content size in its header, so the decoder learns of it only as it goes.
func TestAFrameCannotExpandBeyondItsSize(t *testing.T) {
	var bomb bytes.Buffer
	w, err := zstd.NewWriter(&bomb, zstd.WithWindowSize(MaxFrameBytes), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(make([]byte, 16<<20))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	table, plain := Table{FrameBytes: MaxFrameBytes}, make([]byte, MaxFrameBytes)
	table.add(plain, bomb.Len())
	if err := table.Expand(plain, bomb.Bytes()); !errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		t.Errorf("%d bytes that expand to 16 MiB: %v", bomb.Len(), err)
	}
}

func FuzzExpand(f *testing.F) {
	table, packed := pack(slices.Concat(text(5000), noise(4000)), 4096)
	f.Add(table.FrameBytes, uint16(table.PlainBytes), table.Entries, packed)
	f.Fuzz(func(t *testing.T, frameBytes uint32, size uint16, entries, packed []byte) {
		table := Table{FrameBytes: frameBytes, PlainBytes: uint64(size), Entries: entries}
		plain := make([]byte, size)
		err := table.Expand(plain, packed)
		if err == nil {
			err = table.Verify(plain, packed)
		} else if errors.Is(err, ErrCorrupt) {
			return
		}
		if err != nil {
			t.Error(err)
		}
	})
}

func BenchmarkFrames(b *testing.B) {
	for name, plain := range map[string][]byte{"text": text(4 << 20), "random": noise(4 << 20)} {
		table, packed := pack(plain, MaxFrameBytes)
		room := make([]byte, len(plain))
		run := func(what string, f func()) {
			b.Run(name+"/"+what, func(b *testing.B) {
				b.SetBytes(int64(len(plain)))
				for b.Loop() {
					f()
				}
			})
		}
		run("sample", func() { PromisingBytes(plain) })
		run("pack", func() { NewPacker(plain, room, MaxFrameBytes).Pack(table.Count()) })
		run("expand", func() {
			if err := table.Expand(room, packed); err != nil {
				b.Fatal(err)
			}
		})
	}
}
