package recovery_test

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/recovery"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// cache completes session.Cache.
type cache struct{ *recovery.Recovery }

func (c cache) Flushed(o *op.Op, u *wire.CapUpdate)            { c.Caps.Flushed(o, u) }
func (c cache) Resending(u *wire.CapUpdate)                    { c.Caps.Resending(u) }
func (c cache) Message(*op.Op, *session.Session, wire.Message) {}

func run(t *testing.T, test func(*ct.World)) {
	ct.Run(t, func(w *ct.World) {
		w.AddData()
		r := &recovery.Recovery{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Replies: w.Replies,
			Caps: w.Caps, Data: w.Data, Quotas: ct.Nothing{}, Kernel: ct.Nothing{}, Redial: func() {},
			Locks: &filelock.Locks{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests}}
		w.Alone(func(*op.Op) { w.Sessions.Cache = cache{r} })
		test(w)
	})
}

func evict(w *ct.World, next wire.SessionOpened) {
	w.Opened = next
	w.Deliver(0, &wire.Evicted{})
}

var heldLock = wire.FileLock{Type: wire.LockWrite, Owner: 5, End: 9}

func locked(in *inode.Inode) *inode.Inode {
	in.Locks.Grant(in.LockMirror(), heldLock)
	return in
}

func TestNextHolderOfTheRankHearsOfCapsAndLocks(t *testing.T) {
	for silence, want := range map[time.Duration]caps.Bits{0: ct.Sole, ct.Validity: ct.Sole & (caps.AnyWrite | caps.Pin)} {
		run(t, func(w *ct.World) {
			locked(w.File(7, ct.Sole))
			w.Root.AsDir().Names.Learn(dentry.Fact{Name: "a", Ino: 7, Leased: true, Lease: w.Env.Now() + int64(time.Hour)}, 0)
			w.Pass(silence)
			w.Failover()
			m := ct.Sent[*wire.Reconnect](w)[0]
			file := m.Caps[slices.IndexFunc(m.Caps, func(c wire.ReconnectCap) bool { return c.Ino == 7 })]
			ct.Equal(w, "cap", file, wire.ReconnectCap{Ino: 7, Parent: wire.RootIno, Name: "f7", Issued: want})
			ct.Equal(w, "locks", m.Locks, []wire.ReconnectLock{{Ino: 7, Lock: heldLock}})
			ct.Equal(w, "leased", w.Root.Dir.Names.Leased("a", w.Env.Now()), false)
		})
	}
}

func TestReclaimRestoresLocksAndDataAheadOfOtherRequests(t *testing.T) {
	run(t, func(w *ct.World) {
		in := locked(w.File(7, ct.Sole))
		w.Buffer(in, "data", 0)
		evict(w, wire.SessionOpened{Inherited: true})
		w.Go(nil, func(o *op.Op) error { return w.Requests.Run(o, &wire.Request{Op: wire.OpStatfs}) })
		w.Reply(w.Asked(wire.OpSetlk), wire.Reply{})
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: ct.Stat(7, caps.Pin)})
		w.Reply(w.Asked(wire.OpOpen), wire.Reply{Target: ct.Stat(7, ct.Sole)})
		w.Asked(wire.OpStatfs)
		ct.Equal(w, "stored, size, lost", []any{w.Objects.Of(7, 0), in.Attr.Size, w.Env.Losses.Any()}, []any{"data", uint64(4), false})
	})
}

func TestWhatCannotBeReclaimedIsReported(t *testing.T) {
	run(t, func(w *ct.World) {
		written, lockedFile := &inode.Handle{Inode: w.File(7, ct.Sole), Life: 1}, &inode.Handle{Inode: locked(w.File(8, ct.Shared)), Life: 1}
		idle := &inode.Handle{Inode: w.File(9, ct.Sole), Life: 1}
		w.Buffer(written.Inode, "data", 0)
		evict(w, wire.SessionOpened{})
		var lost []string
		for _, x := range w.Env.Losses.Report(loss.Asker{Admin: true}, nil).Losses {
			lost = append(lost, x.Path+" "+x.What)
		}
		ct.Equal(w, "losses", slices.Sorted(slices.Values(lost)), []string{"/f7 data", "/f8 locks"})
		w.Env.Exclusively(func(o *op.Op) {
			ct.Equal(w, "errors", []error{written.FsyncError(o), lockedFile.FsyncError(o), idle.FsyncError(o)}, []error{op.ErrLost, op.ErrLost, nil})
		})
		ct.Equal(w, "caps, object operations", []int{int(idle.Inode.Cap.Issued()), w.Objects.Submitted}, []int{0, 0})
	})
}

func TestUnansweredChangeRunsOnceAtMost(t *testing.T) {
	for _, c := range []struct {
		next  wire.SessionOpened
		again bool
		want  error
	}{
		{wire.SessionOpened{Inherited: true, Applied: []wire.AppliedRequest{{Tid: 1}}}, false, nil},
		{wire.SessionOpened{Inherited: true}, true, nil},
		{wire.SessionOpened{}, false, op.ErrLost},
	} {
		run(t, func(w *ct.World) {
			x := w.Go(nil, func(o *op.Op) error { return w.Requests.Run(o, &wire.Request{Op: wire.OpUnlink, Ino: 1, Name: "a"}) })
			w.Asked(wire.OpUnlink)
			evict(w, c.next)
			if c.again {
				w.Reply(w.Asked(wire.OpUnlink), wire.Reply{})
			}
			w.AskedAll()
			x.Ends(c.want)
		})
	}
}
