package atime_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/atime"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

func run(t *testing.T, test func(*ct.World, *atime.Times)) {
	ct.Run(t, func(w *ct.World) { test(w, &atime.Times{Inodes: w.Inodes, Requests: w.Requests}) })
}

func now() wire.Time { return wire.TimeOf(time.Now()) }

// read reads new files.
func read(w *ct.World, times *atime.Times, inos ...wire.Ino) (in *inode.Inode) {
	for _, ino := range inos {
		in = w.File(ino, ct.Reader)
		w.With(in, func(*op.Op) { times.Accessed(in, true) })
	}
	return in
}

func TestRelatimeRule(t *testing.T) {
	for _, c := range []struct {
		name                string
		age                 time.Duration
		bits                caps.Bits
		strict, moves, sent bool
	}{
		{"recent", time.Hour, ct.Reader, false, false, false},
		{"recent, strict", time.Hour, ct.Reader, true, true, true},
		{"a day old", 25 * time.Hour, ct.Reader, false, true, true},
		{"times not current", time.Hour, caps.Pin, false, false, true},
	} {
		run(t, func(w *ct.World, times *atime.Times) {
			in := w.File(7, c.bits)
			in.Attr.Atime = wire.TimeOf(time.Now().Add(-c.age))
			w.With(in, func(*op.Op) { times.Accessed(in, c.strict) })
			ct.Equal(w, c.name+": moves", in.Attr.Atime == now(), c.moves)
			w.Pass(time.Second)
			sent := ct.Sent[*wire.Request](w)
			ct.Equal(w, c.name+": sent", len(sent) == 1, c.sent)
			if len(sent) == 1 {
				ct.Equal(w, c.name+": the rank need not decide", sent[0].Atimes[0].Strict, c.moves)
			}
		})
	}
}

func TestReadsLeaveInOneBatchWhichSyncAwaits(t *testing.T) {
	run(t, func(w *ct.World, times *atime.Times) {
		read(w, times, 7, 8, 9, 7)
		w.AskedAll()
		x := w.Go(nil, times.Sync).Waits()
		r := w.Asked(wire.OpAtime)
		ct.Equal(w, "files", len(r.Atimes), 3)
		w.Reply(r, wire.Reply{})
		x.Ends(nil)
	})
}

func TestWhatTheRankLeftOutIsSentAgain(t *testing.T) {
	run(t, func(w *ct.World, times *atime.Times) {
		read(w, times, 7, 8, 9)
		w.Pass(time.Second)
		first := w.Asked(wire.OpAtime)
		w.Refuse(first, syscall.ESTALE) // the file that it names is deleted
		second := w.Asked(wire.OpAtime)
		ct.Equal(w, "after ESTALE", second.Atimes, first.Atimes[1:])
		w.Reply(second, wire.Reply{Skipped: []wire.Ino{second.Atimes[1].Ino}})
		ct.Equal(w, "after a skip", w.Asked(wire.OpAtime).Atimes, first.Atimes[2:])
	})
}

func TestQueuedReadSurvivesASetattrThatLeavesAtimeAlone(t *testing.T) {
	run(t, func(w *ct.World, times *atime.Times) {
		at := now()
		for ino, set := range map[wire.Ino]wire.SetMask{7: wire.SetMtime, 8: wire.SetAtime} {
			in := read(w, times, ino)
			in.TimeSeq++
			w.With(in, func(*op.Op) { times.Carry(in, set) })
		}
		w.Pass(time.Second)
		ct.Equal(w, "batch", w.Asked(wire.OpAtime).Atimes, []wire.AtimeUpdate{{Ino: 7, Atime: at, TimeSeq: 1, Strict: true}})
	})
}

func TestQueuedReadPrecedesTheReleaseOfTheCap(t *testing.T) {
	run(t, func(w *ct.World, times *atime.Times) {
		for _, in := range []*inode.Inode{read(w, times, 7), w.File(8, ct.Reader)} {
			w.With(in, func(*op.Op) { times.BeforeRelease(in) })
		}
		ct.Equal(w, "file", w.Asked(wire.OpAtime).Ino, 7)
	})
}

func TestNoticeAppliesUnlessTheTimesWereSetSince(t *testing.T) {
	run(t, func(w *ct.World, times *atime.Times) {
		shown, set := w.File(7, ct.Reader), w.File(8, ct.Reader)
		shown.Kernel.TrustAttrs(w.Env.Now() + 1)
		set.TimeSeq = 1
		notice := &wire.AtimeNotice{Atimes: []wire.AtimeUpdate{{Ino: 7, Atime: now()}, {Ino: 8, Atime: now()}, {Ino: 9}}}
		w.With(nil, func(o *op.Op) { ct.Equal(w, "to invalidate", times.OnNotice(o, notice), []wire.Ino{7}) })
		ct.Equal(w, "times", []wire.Time{shown.Attr.Atime, set.Attr.Atime}, []wire.Time{now(), {}})
	})
}
