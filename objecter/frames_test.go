package objecter

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/wire"
)

func TestFramesAreExpandedOrLeftToThePrimary(t *testing.T) {
	plain := strings.Repeat("compressed text ", 600)
	p := frames.NewPacker([]byte(plain), make([]byte, len(plain)), 4096)
	p.Pack(3)
	table, packed := p.Result()
	for name, c := range map[string]struct {
		rest string
		off  uint64
		want string
	}{
		"sound":        {string(packed[10:]), 5, plain[5:8197]},
		"corrupt":      {strings.Repeat("x", len(packed)-10), 5, "primary"},
		"out of range": {string(packed[10:]), 5000, "primary"},
	} {
		t.Run(name, func(t *testing.T) {
			o, maps, osds := spreader(t)
			m := members(2)
			m.Pools[1] = clustermap.Pool{ID: 1, Size: 2, MinSize: 1, PGNum: 1,
				Coding: clustermap.Coding{K: 1, M: 1, Compression: clustermap.CompressionOn}}
			maps.set(m)
			result := read(o, "x", pieceOf(o, "x", 1), 8192)
			member := <-osds[1].got
			if want := wire.OSDAnyMember | wire.OSDLocate | wire.OSDLocateFrames; member.op.Flags != want {
				t.Fatalf("the read has the flags %b", member.op.Flags)
			}
			member.answer(&wire.OSDReply{Frames: &wire.FrameRange{Table: wire.FrameTable(*table), Off: c.off, Len: 8192},
				Shards: []wire.ShardRange{{Len: 10}, {Holder: wire.Member{ID: 1}, Len: uint64(len(c.rest))}}})
			(<-osds[0].got).answerData(t, string(packed[:10]))
			(<-osds[1].got).answerData(t, c.rest)
			for {
				select {
				case g := <-osds[0].got:
					g.answerData(t, "primary")
				case got := <-result:
					if got.err != nil || string(got.r.Ops[0].Data) != c.want {
						t.Errorf("%.100v", got)
					}
					return
				}
			}
		})
	}
}
