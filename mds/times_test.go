package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// What cp -p does: it writes, sets the file's times to the past, and closes. The flush that says so gives up what only a
// writer needs, and is not durable when the rank dies. Sent again, it sets the times all the same.
func TestTimesThatWereSetOutliveTheRank(t *testing.T) {
	w := newCapWorld(t)
	c1 := w.client("c1")
	ino := c1.create("f", wA)
	c1.tid++
	c1.raw(ino, func(u *wire.CapUpdate) {
		u.Dirty, u.FlushTid, u.Set, u.Attr = caps.FileWr, c1.tid, wire.SetMtime|wire.SetAtime, wire.SetAttr{Mtime: wire.Time{Sec: 500}, Atime: wire.Time{Sec: 500}}
	})
	w.hold = true
	c1.tid++
	flush := wire.CapUpdate{Ino: ino, CapID: c1.caps[ino].id, Seq: c1.caps[ino].seq, Mseq: c1.caps[ino].mseq, Retained: caps.Pin | caps.FileShared,
		FlushTid: c1.tid, Dirty: caps.FileWr, Set: wire.SetMtime | wire.SetAtime, TimeSeq: 1, Attr: wire.SetAttr{Mtime: wire.Time{Sec: 7}, Atime: wire.Time{Sec: 8}}}
	c1.send(0, &flush)
	w.runButJournal()
	if rec := &w.r.cache.Inode(ino).Rec; rec.Mtime.Sec != 7 || rec.Atime.Sec != 8 {
		t.Fatalf("mtime %v atime %v", rec.Mtime, rec.Atime)
	}
	w.crash(6)
	flush.Replay = true
	c1.caps[ino].bits = caps.Pin | caps.FileShared
	c1.want[ino] = 0
	c1.send(0, &flush)
	c1.send(0, c1.claims(map[wire.Ino]string{ino: "f"}))
	if !w.r.env.Active() {
		t.Fatal(w.r.env.State)
	}
	if rec := &w.r.cache.Inode(ino).Rec; rec.Mtime.Sec != 7 || rec.Atime.Sec != 8 {
		t.Fatalf("after the rank died: mtime %v atime %v", rec.Mtime, rec.Atime)
	}
}

// What was answered before it was durable is done again by the next rank at the time that its author was shown.
func TestWhatIsDoneAgainKeepsItsTime(t *testing.T) {
	w := newCapWorld(t)
	c1 := w.client("c1")
	ino := c1.create("f", 0)
	w.hold = true
	q := wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMode | wire.SetMtimeNow, Attr: wire.SetAttr{Mode: 0o600}}
	q.Tid = c1.request(q)
	w.runButJournal()
	rep := c1.reply[q.Tid]
	if rep == nil || !rep.Early {
		t.Fatalf("%+v", rep)
	}
	was := rep.Target.Attr
	w.now += 7e9
	w.crash(6)
	q.Flags, q.Attr.Ctime = wire.ReqReplay, was.Ctime
	c1.send(q.Tid, &q)
	c1.send(0, c1.claims(map[wire.Ino]string{ino: "f"}))
	if rec := &w.r.cache.Inode(ino).Rec; !w.r.env.Active() || rec.Mode != was.Mode || rec.Mtime != was.Mtime || rec.Ctime != was.Ctime {
		t.Fatalf("state %v, mode %o, mtime %v, ctime %v; its author was shown %+v", w.r.env.State, rec.Mode, rec.Mtime, rec.Ctime, was)
	}
}

// The time of a write that was made before somebody set the file's times does not come behind that, however late it is told.
// One of a write since does.
func TestAnOlderWriteDoesNotUndoSetTimes(t *testing.T) {
	w := newCapWorld(t)
	c1 := w.client("c1")
	ino := c1.create("f", wW)
	st := c1.must(wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.Time{Sec: 7}}}).Target
	c1.openFile(ino, wW)
	for _, x := range []struct {
		seq  uint32
		want int64
	}{{st.TimeSeq - 1, 7}, {st.TimeSeq, 500}} {
		c1.tid++
		c1.raw(ino, func(u *wire.CapUpdate) {
			u.Dirty, u.FlushTid, u.TimeSeq, u.Set, u.Attr = caps.FileWr, c1.tid, x.seq, wire.SetMtime, wire.SetAttr{Mtime: wire.Time{Sec: 500}}
		})
		if got := w.r.cache.Inode(ino).Rec.Mtime.Sec; got != x.want {
			t.Errorf("under %d, and the file has %d: mtime %d, want %d", x.seq, st.TimeSeq, got, x.want)
		}
	}
}
