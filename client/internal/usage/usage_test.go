package usage_test

import (
	"testing"
	"time"

	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/wire"
)

// ask returns the rows that the client reports to rank 0, which watches for ten more seconds.
func ask(w *ct.World, ms *usage.Meters, first bool) (rows []wire.UsageRow) {
	w.Alone(func(*op.Op) { ms.OnAsk(w.Root.At, &wire.UsageAsk{ForMs: 10_000, First: first}) })
	for _, m := range ct.Sent[*wire.UsageReport](w) {
		rows = append(rows, m.Rows...)
	}
	return rows
}

func TestIOIsCountedOnlyWhileItsRankWatches(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		ms, in, far := &usage.Meters{Inodes: w.Inodes}, w.File(7, ct.Sole), w.File(8, ct.Sole)
		far.At = w.Session(1)
		ms.Moved(in, usage.Actor{UID: 1000, PID: 41}, 1, 0)
		ct.Equal(w, "before the watch", ask(w, ms, false), nil)
		ms.Moved(in, usage.Actor{UID: 1000, PID: 42}, 10, 0)
		ms.Moved(in, usage.Actor{UID: 1000}, 0, 20)
		ms.Moved(far, usage.Actor{UID: 1000, PID: 43}, 0, 40)
		ct.Equal(w, "during it", ask(w, ms, false),
			[]wire.UsageRow{{UID: 1000, PID: 42, Dir: wire.RootIno, File: 7, IOs: 2, ReadBytes: 10, WriteBytes: 20}})
		ms.Moved(in, usage.Actor{UID: 1000, PID: 42}, 1, 0)
		ct.Equal(w, "for a new watch", ask(w, ms, true), nil)
		ms.Moved(in, usage.Actor{UID: 1000, PID: 42}, 1, 0)
		w.Pass(11 * time.Second)
		ct.Equal(w, "after its end", ask(w, ms, false), nil)
	})
}

func TestFurtherDirectoriesShareARowForTheirAncestor(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		ms, in := &usage.Meters{Inodes: w.Inodes}, w.File(7, ct.Sole)
		ask(w, ms, true)
		w.Cache(ct.DirStat(10, ct.Shared)).Locate(wire.RootIno, "home")
		for dir := wire.Ino(100); dir < 120; dir++ {
			w.Cache(ct.DirStat(dir, ct.Shared)).Locate(10, "d")
			in.Locate(dir, "f")
			ms.Moved(in, usage.Actor{UID: 1000}, 0, 0)
		}
		ct.Equal(w, "rows after the 15th", ask(w, ms, false)[15:],
			[]wire.UsageRow{{UID: 1000, Dir: 115, File: 7, IOs: 1}, {UID: 1000, Dir: 10, File: 7, Below: true, IOs: 4}})
	})
}

func TestFurtherUsersShareTheLastRow(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		ms, in := &usage.Meters{Inodes: w.Inodes}, w.File(7, ct.Sole)
		ask(w, ms, true)
		for uid := range uint32(wire.MaxUsageRows + 9) {
			ms.Moved(in, usage.Actor{UID: uid}, 0, 0)
		}
		ct.Equal(w, "last row", ask(w, ms, false)[wire.MaxUsageRows-1:],
			[]wire.UsageRow{{UID: wire.Nobody, Dir: wire.RootIno, File: 7, IOs: 10}})
	})
}

func TestWaitInProgressIsReportedInParts(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		ms, in := &usage.Meters{Inodes: w.Inodes}, w.File(7, ct.Shared)
		ask(w, ms, true)
		w.Go(in, func(o *op.Op) error { return in.Wait(o, op.ForCaps) }).Waits()
		for _, d := range []time.Duration{time.Second, 2 * time.Second} {
			w.Pass(d)
			ct.Equal(w, "rows", ask(w, ms, false), []wire.UsageRow{{Dir: wire.RootIno, File: 7, WaitNs: uint64(d)}})
		}
	})
}
