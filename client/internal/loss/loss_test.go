package loss_test

import (
	"fmt"
	"syscall"
	"testing"

	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
)

func TestOnlyConsecutiveLossesOfOneFileAndCauseAreJoined(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		l, a, b := &loss.Log{Env: w.Env}, w.File(7, ct.Sole), w.File(8, ct.Sole)
		l.Writes(a, "/a", 1, syscall.EIO)
		l.Writes(a, "/a", 2, syscall.EIO)
		l.Writes(a, "/a", 4, syscall.EDQUOT)
		l.Writes(b, "/b", 8, syscall.EDQUOT)
		l.Add(loss.Loss{Path: "/c", What: "rename"}, nil, syscall.EIO)
		l.Add(loss.Loss{Path: "/d", What: "rename"}, nil, syscall.EIO)
		var got []string
		for _, x := range l.Report().Losses {
			got = append(got, fmt.Sprint(x.Path, " ", x.What, " ", x.Bytes))
		}
		ct.Equal(w, "losses", got, []string{"/a data 3", "/a data 4", "/b data 8", "/c rename 0", "/d rename 0"})
	})
}

func TestListKeepsTheLatestLosses(t *testing.T) {
	var l loss.Log
	for i := range uint64(4100) {
		l.Add(loss.Loss{Bytes: i}, nil, syscall.EIO)
	}
	r := l.Report()
	ct.Equal(t, "listed, omitted, oldest", []uint64{uint64(len(r.Losses)), r.Omitted, r.Losses[0].Bytes}, []uint64{4096, 4, 4})
}

func TestLostWritesFailSyncAndEachOpenFileOnce(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		l, in := &loss.Log{Env: w.Env}, w.File(7, ct.Sole)
		l.Writes(in, "/a", 1, syscall.ENOSPC)
		if n, cause := l.Count(); n != 1 || cause != syscall.ENOSPC {
			w.Errorf("%d losses, the last of them %v", n, cause)
		}
		for _, h := range []*inode.Handle{{Inode: in}, {Inode: in}} {
			ct.Equal(w, "errors", []error{h.TakeError(), h.TakeError()}, []error{syscall.ENOSPC, nil})
		}
	})
}

// A rename must not put such a file in the place of another.
func TestUnreportedLossOutlivesTheCachedInode(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		l, in := &loss.Log{Env: w.Env}, w.File(7, ct.Sole)
		l.Writes(in, "/a", 1, syscall.ENOSPC)
		w.Inodes.Remove(in)
		w.Go(nil, func(o *op.Op) error { return l.TakeUnreported(o, 8) }).Ends(nil)
		w.Go(nil, func(o *op.Op) error { return l.TakeUnreported(o, 7) }).Ends(syscall.ENOSPC)
		w.Go(nil, func(o *op.Op) error { return l.TakeUnreported(o, 7) }).Ends(nil)
	})
}

func TestLocateNamesTheLossesOfOneCause(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		l := &loss.Log{Env: w.Env}
		l.Writes(w.File(7, ct.Sole), "?", 1, syscall.EIO)
		l.Writes(w.File(8, ct.Sole), "/old", 1, syscall.ENOSPC)
		w.Alone(func(*op.Op) { l.Locate(syscall.EIO) })
		all := l.Report().Losses
		ct.Equal(w, "paths", []string{all[0].Path, all[1].Path}, []string{"/f7", "/old"})
	})
}
