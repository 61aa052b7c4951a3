package client

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A file's times are what was set last, and of what is written since the latest, whoever says so and whenever it is heard.
// Here utimes() has set mtime to 7 and atime to 8, and its flush is sent again to the next rank, which may not know of it yet.
func TestWhichTimesAreBelieved(t *testing.T) {
	const mtime, atime = 7, 8
	at := func(sec int64) wire.Time { return wire.Time{Sec: sec} }
	for _, x := range []struct {
		name         string
		valid        wire.AttrMask
		seq          uint32
		mtime, atime int64 // what the rank says
		want, access int64
	}{
		{"a rank that knows of the write before only", wire.MaskFile, 1, 500, 400, mtime, atime},
		{"one that has heard the flush", wire.MaskFile, 2, mtime, atime, mtime, atime},
		{"one that has heard of a write since", wire.MaskFile, 2, 600, atime, 600, atime},
		{"somebody has set them since", wire.MaskFile, 3, 3, 4, 3, 4},
		{"… and others go on writing", 0, 3, 3, 4, 3, 4},
	} {
		in := &Inode{c: &Client{}, ever: wire.MaskAll, timeSeq: 2, flushing: 1, resent: true}
		in.attr.Mode, in.attr.Mtime, in.attr.Atime = 0o100644, at(mtime), at(atime)
		in.applyAttr(&wire.InodeStat{Valid: x.valid, TimeSeq: x.seq, Attr: wire.Attr{Mtime: at(x.mtime), Atime: at(x.atime)}, Cap: &wire.Cap{Pending: caps.FileWr}})
		if in.attr.Mtime.Sec != x.want || in.attr.Atime.Sec != x.access || in.timeSeq != max(2, x.seq) {
			t.Errorf("%s: mtime %d atime %d under %d, want %d and %d", x.name, in.attr.Mtime.Sec, in.attr.Atime.Sec, in.timeSeq, x.want, x.access)
		}
	}
}

// A write brings a future mtime back to now, which counts as setting it. Beside other writers it leaves one that comes from a write.
func TestAWriteEndsAFuture(t *testing.T) {
	past, now, future := wire.Time{Sec: 1}, wire.Time{Sec: 100}, wire.Time{Sec: 900}
	for _, x := range []struct {
		bits        caps.Bits
		ctime, want wire.Time
		seq         uint32
	}{
		{caps.FileWr, past, now, 3},
		{caps.FileWr, future, future, 2},
		{caps.FileWr | caps.FileExcl, future, now, 3},
	} {
		in := &Inode{c: &Client{}, timeSeq: 2}
		in.cap.implemented, in.attr.Mtime, in.attr.Ctime = x.bits, future, x.ctime
		if in.touch(now); in.attr.Mtime != x.want || in.timeSeq != x.seq || in.attr.Ctime != wire.MaxTime(now, x.ctime) {
			t.Errorf("%+v: mtime %v, ctime %v, seq %d", x, in.attr.Mtime, in.attr.Ctime, in.timeSeq)
		}
	}
}

// Pages that a mapping had dirtied were stored at 100, while others had the file, and the time of that can be told only now. It does
// not undo the times that somebody has set since.
func TestALateMtimeUndoesNoSetTimes(t *testing.T) {
	at := func(sec int64) wire.Time { return wire.Time{Sec: sec} }
	for _, x := range []struct {
		name         string
		seq          uint32
		mtime, ctime int64 // what the rank says
		want         int64
	}{
		{"nobody has changed anything", 2, 7, 50, 100},
		{"somebody has written since", 2, 120, 120, 120},
		{"somebody has changed its mode since", 2, 7, 120, 100},
		{"somebody has set its time since", 3, 7, 120, 7},
		{"somebody had set its time before", 3, 7, 90, 100},
	} {
		in := &Inode{c: &Client{}, ever: wire.MaskAll, timeSeq: 2}
		in.attr.Mode, in.attr.Mtime, in.attr.Ctime = 0o100644, at(7), at(50)
		in.storedLate(at(100))
		in.applyAttr(&wire.InodeStat{Valid: wire.MaskFile, TimeSeq: x.seq, Attr: wire.Attr{Mtime: at(x.mtime), Ctime: at(x.ctime)}})
		if in.tellLate(); in.attr.Mtime != at(x.want) || in.attr.Ctime != at(max(100, x.ctime)) {
			t.Errorf("%s: mtime %d, ctime %d, want %d", x.name, in.attr.Mtime.Sec, in.attr.Ctime.Sec, x.want)
		}
	}
}
