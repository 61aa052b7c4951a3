package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestMetadataGrowthIsRefusedBeforeTheMapSaysFull(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	f := c.create(root, "f")
	w.quiet()
	w.hold = true
	c.create(root, "g")
	last := w.writes[0]
	w.writes = w.writes[1:]
	w.putJournal(last, len(last.Bytes))
	w.step(Event{Kind: JournalDone, Off: last.Off, LowSpace: true})
	c.fails(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "d", Mode: 0o755}, eNOSPC)
	c.fails(&wire.Request{Op: wire.OpSetxattr, Ino: f, Xname: "user.a"}, eNOSPC)
	w.hold = false
	c.must(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "g"})
	w.quiet() // that write found room
	c.mkdir(root, "d")
}

func TestFrequentImportsDoNotStopPurging(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	older := w.scatteredFile(c, "older", 1, 0)
	w.r.migrator.Host.HoldPurges(nil)
	newer := w.scatteredFile(c, "newer", 1, 0)
	c.must(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "older"})
	c.must(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "newer"})
	c.drop(older)
	c.drop(newer)
	w.quiet()
	if w.storedBytes(older) == 0 || w.storedBytes(newer) != 0 {
		t.Fatal("only the file that was created after the import may be purged at once")
	}
	for range 5 {
		w.r.migrator.Host.HoldPurges(nil)
		w.tick(w.r.sessions.Times.Validity / 2)
		w.quiet()
	}
	if w.storedBytes(older) != 0 {
		t.Error("later imports kept the file")
	}
}
