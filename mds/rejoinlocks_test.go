package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// The first client that reconnects is alone with a directory, whose ifile goes to excl. When the last
// one declares Fs, the lock must leave excl before the first one's requests run.
func TestResentCreateRevokesFsOfTheLastClientToReconnect(t *testing.T) {
	for _, flags := range []wire.ReqFlags{wire.ReqReplay, wire.ReqRetry} {
		w := newCapWorld(t)
		c1, c2 := w.client("c1"), w.client("c2")
		dir := c1.must(wire.Request{Op: wire.OpMkdir, Ino: wire.RootIno, Name: "d", Mode: 0o755}).Target.Ino
		old := c1.must(wire.Request{Op: wire.OpCreate, Ino: dir, Name: "old"}).Target.Ino
		for _, c := range []*capClient{c2, c1} {
			c.must(wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: "d"})
			c.must(wire.Request{Op: wire.OpReaddir, Ino: dir})
		}
		if !c2.caps[dir].bits.Has(caps.FileShared) {
			t.Fatalf("c2 has %v", c2.caps[dir].bits)
		}
		w.crash(6)
		names := map[wire.Ino]string{dir: "d"}
		first := c1.claims(names)
		first.Last = false
		// This hint has the directory read, so that the create need not wait for that.
		first.Caps = append(first.Caps, wire.ReconnectCap{Ino: old + 1, Parent: dir, Name: "gone", Issued: caps.Pin})
		c1.send(0, first)
		tid := c1.request(wire.Request{Op: wire.OpCreate, Ino: dir, Name: "f", Flags: flags})
		c1.send(0, c1.claims(nil))
		c2.send(0, c2.claims(names))
		w.pass(1e9)
		if rep := c1.reply[tid]; rep == nil || rep.Errno != 0 {
			t.Fatalf("the create: %+v", rep)
		}
		if bits := c2.caps[dir].bits; bits.Has(caps.FileShared) {
			t.Errorf("flags %v: the directory has changed, and c2 still has %v", flags, bits)
		}
	}
}

// Clients that only want to write reconnect first, which takes ifile to excl or mix. They must still
// wait until a reader that reconnects last has dropped its cache.
func TestWriteCapsWaitForTheLastReaderToReconnect(t *testing.T) {
	for _, writers := range []int{1, 2} {
		w := newCapWorld(t)
		reader := w.client("reader")
		ino := reader.create("f", caps.FileRd)
		var early []*capClient
		for i := range writers {
			c := w.client(fmt.Sprint("writer", i))
			c.must(wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: "f"})
			early = append(early, c)
		}
		reader.openFile(ino, caps.FileRd|caps.FileCache)
		w.crash(6)
		names := map[wire.Ino]string{ino: "f"}
		for _, c := range early {
			c.want[ino] = wW
			c.caps[ino].bits &^= caps.FileShared // it has answered the revoke that its open caused
			c.send(0, c.claims(names))
			w.run()
		}
		reader.want[ino], reader.stuck = 0, true
		reader.send(0, reader.claims(names))
		w.pass(1e9)
		if held, got := w.bound(reader, ino), early[0].caps[ino].bits; !held.Has(caps.FileCache) || got.Has(caps.FileWr) {
			t.Errorf("%d writers: one has %v beside a reader with %v", writers, got, held)
		}
	}
}
