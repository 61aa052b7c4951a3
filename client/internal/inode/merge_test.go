package inode

import (
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func newTable() *Table { return NewTable(op.NewEnv(zerolog.Nop(), func() int64 { return 1 }), nil) }

// A mount that holds nothing of a file is not told of a truncation (it keeps no pages). It hears of it with
// the next w, also when others have w too and the size is not the rank's to tell: its next flush must name
// that truncation, or the rank takes the size for one of before and drops it, with all that was written.
func TestATruncationIsHeardOfWithW(t *testing.T) {
	in := &Inode{table: newTable()}
	stat := func(seq uint32, size uint64, valid wire.AttrMask, pending caps.Bits) {
		in.Merge(&wire.InodeStat{TruncSeq: seq, Valid: valid, Attr: wire.Attr{Size: size}, Cap: &wire.Cap{Pending: pending}})
	}
	stat(1, 100, wire.MaskFile, caps.FileShared)
	stat(2, 5, 0, caps.AuthShared)
	if in.TruncSeq != 1 || in.Attr.Size != 100 {
		t.Errorf("without w: truncation %d, size %d; it may not be durable yet", in.TruncSeq, in.Attr.Size)
	}
	stat(2, 5, 0, caps.FileWr)
	if in.TruncSeq != 2 || in.Attr.Size != 5 {
		t.Errorf("with w: truncation %d, size %d", in.TruncSeq, in.Attr.Size)
	}
	in.Attr.Size = 11
	in.MarkDirty(0)
	stat(2, 5, 0, caps.FileWr)
	if in.Attr.Size != 11 {
		t.Errorf("the same truncation again: size %d", in.Attr.Size)
	}
}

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
		in := &Inode{table: newTable(), Seen: wire.MaskAll, TimeSeq: 2}
		in.Dirty.FlushAll()
		in.Dirty.FlushReplayed()
		in.Attr.Mode, in.Attr.Mtime, in.Attr.Atime = 0o100644, at(mtime), at(atime)
		in.Merge(&wire.InodeStat{Valid: x.valid, TimeSeq: x.seq, Attr: wire.Attr{Mtime: at(x.mtime), Atime: at(x.atime)}, Cap: &wire.Cap{Pending: caps.FileWr}})
		if in.Attr.Mtime.Sec != x.want || in.Attr.Atime.Sec != x.access || in.TimeSeq != max(2, x.seq) {
			t.Errorf("%s: mtime %d atime %d under %d, want %d and %d", x.name, in.Attr.Mtime.Sec, in.Attr.Atime.Sec, in.TimeSeq, x.want, x.access)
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
		in := &Inode{table: newTable(), TimeSeq: 2}
		in.Cap.Apply(&wire.Cap{ID: 1, Pending: x.bits}, false)
		in.Attr.Mtime, in.Attr.Ctime = future, x.ctime
		in.touch(now)
		if in.Attr.Mtime != x.want || in.TimeSeq != x.seq || in.Attr.Ctime != wire.NextCtime(x.ctime, now) || in.Attr.Ctime == x.ctime {
			t.Errorf("%+v: mtime %v, ctime %v, seq %d", x, in.Attr.Mtime, in.Attr.Ctime, in.TimeSeq)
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
		in := &Inode{table: newTable(), Seen: wire.MaskAll, TimeSeq: 2}
		in.Attr.Mode, in.Attr.Mtime, in.Attr.Ctime = 0o100644, at(7), at(50)
		in.WroteLate(at(100))
		in.Merge(&wire.InodeStat{Valid: wire.MaskFile, TimeSeq: x.seq, Attr: wire.Attr{Mtime: at(x.mtime), Ctime: at(x.ctime)}})
		in.ApplyLateTime()
		if in.Attr.Mtime != at(x.want) || in.Attr.Ctime != at(max(100, x.ctime)) {
			t.Errorf("%s: mtime %d, ctime %d, want %d", x.name, in.Attr.Mtime.Sec, in.Attr.Ctime.Sec, x.want)
		}
	}
}

// A database's log may have been seen last under a link that is gone, far from the database.
func TestASuccessorKnowsThatAFileWasSeenInSeveralDirectories(t *testing.T) {
	state, err := mountstate.New()
	if err != nil {
		t.Fatal(err)
	}
	for _, lastSeenIn := range []wire.Ino{10, 11} {
		in := &Inode{table: newTable(), Saved: &mountstate.Inode{}, Attr: wire.Attr{Mode: syscall.S_IFREG, Nlink: 1}}
		in.table.Env.State = state
		in.Locate(10, "db-wal")
		in.Locate(lastSeenIn, "link")
		in.Save()
		successor := &Inode{table: newTable()}
		successor.Restore(in.Saved)
		if got := successor.MayLieElsewhere(); got != (lastSeenIn != 10) {
			t.Errorf("seen in directories 10 and %d: it may lie elsewhere: %v", lastSeenIn, got)
		}
	}
}
