package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A mount before version 0.7.0 believes a read that arrives after its caps have timed out. So its file's
// objects may be removed only once it is fenced (AO).
func TestASilentReaderOfAnOlderReleaseIsFencedBeforeATruncation(t *testing.T) {
	holdings := map[string]func(w *capWorld, reader *capClient, ino wire.Ino){
		"Fr": func(_ *capWorld, reader *capClient, ino wire.Ino) { reader.openFile(ino, wR) },
		"read delegation": func(w *capWorld, reader *capClient, _ wire.Ino) {
			reader.must(wire.Request{Op: wire.OpGetattr, Ino: wire.RootIno, Mask: wire.MaskAll, Want: caps.FileCache})
			if !w.bound(reader, wire.RootIno).Has(caps.FileCache) {
				w.t.Fatal("the reader has no read delegation")
			}
		},
	}
	for holding, take := range holdings {
		for release, features := range map[string]wire.ClientFeatures{"older": 0, "present": wire.ClientRepeatsReads} {
			t.Run(holding+"/"+release, func(t *testing.T) {
				w := newCapWorld(t)
				reader, writer := w.client("reader"), w.client("writer")
				session := w.r.sessions.Get(uint64(reader.key))
				session.Features = features
				ino := writer.create("f", 0)
				writer.must(wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize, Attr: wire.SetAttr{Size: 100}})
				writer.must(wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll})
				take(w, reader, ino)
				reader.mute = true
				tid := writer.request(wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize})
				for start := w.now; writer.reply[tid] == nil && w.now < start+60e9; {
					w.pass(1e8)
				}
				if writer.reply[tid] == nil || session.Closed() != (features == 0) {
					t.Errorf("the truncation has ended: %v; the reader is %v", writer.reply[tid] != nil, session.State())
				}
			})
		}
	}
}
