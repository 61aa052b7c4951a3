package quota_test

import (
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/capstate"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/wire"
)

const realm = 5

type scene struct {
	*ct.World
	q  *quota.Quotas
	in *inode.Inode
}

// run gives the test a file under a quota, of which the client has an allowance of 100 bytes.
func run(t *testing.T, test func(*ct.World, scene)) {
	ct.Run(t, func(w *ct.World) {
		w.AddData()
		s := scene{w, &quota.Quotas{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps,
			Data: w.Data}, w.File(7, ct.Sole)}
		s.in.Quota.Assume(realm)
		x := s.grow(1)
		s.grant(0)
		s.grant(101)
		x.Ends(nil)
		test(w, s)
	})
}

// grow pays for n more bytes.
func (s scene) grow(n uint64) *ct.Operation {
	return s.Go(s.in, func(o *op.Op) error {
		var ch quota.Charge
		defer s.q.End(&ch)
		return s.q.Resize(o, &ch, s.in, s.in.Attr.Size+n)
	})
}

func (s scene) grant(n uint64) *wire.QuotaRequest {
	s.Helper()
	r := s.Asked(wire.OpQuota)
	s.Reply(r, wire.Reply{Quota: &wire.QuotaReply{Limit: wire.QuotaAmount{Bytes: 1000}, Used: wire.QuotaAmount{Bytes: 300},
		Grant: wire.QuotaAmount{Bytes: n}}})
	return r.Quota
}

func (s scene) recall() {
	s.Alone(func(*op.Op) { s.q.OnRecall(s.Root.At, &wire.QuotaRecall{Ino: realm, Seq: 1}) })
}

func TestRankIsAskedOnlyWhenTheAllowanceIsSpent(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.grow(60).Ends(nil)
		s.grow(40).Ends(nil)
		first, second := s.grow(10).Waits(), s.grow(20).Waits()
		ct.Equal(w, "the only need", s.grant(30).Need.Bytes, 10)
		first.Ends(nil)
		second.Ends(nil)
		x := s.grow(1)
		w.Refuse(w.Asked(wire.OpQuota), syscall.EDQUOT)
		x.Ends(syscall.EDQUOT)
	})
}

func TestRecallIsAnsweredOnceTheSizesAreDurable(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Buffer(s.in, "data", 0)
		s.recall()
		u := ct.One[*wire.CapUpdate](w)
		ct.Equal(w, "stored and flushed", []any{w.Objects.Of(7, 0), u.Attr.Size}, []any{"data", uint64(4)})
		ct.None[*wire.QuotaRelease](w)
		w.Deliver(0, &wire.Safe{Tid: u.FlushTid})
		ct.Equal(w, "answer", *ct.One[*wire.QuotaRelease](w), wire.QuotaRelease{Ino: realm, Seq: 1})
		s.grow(1).Waits()
	})
}

func TestRecallCountsWhatTheRanksCannotSee(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		var inProgress quota.Charge
		w.Go(s.in, func(o *op.Op) error { return s.q.Grow(o, &inProgress, s.in, 30) }).Ends(nil)
		s.in.Attr.Size = 500
		s.in.Quota.Unlink()
		s.in.Ref()
		s.in.Use.Open(capstate.Opens{Write: 1})
		s.in.Activate()
		s.recall()
		m := ct.One[*wire.QuotaRelease](w)
		ct.Equal(w, "busy, unlinked", []wire.QuotaAmount{m.Busy, m.Unlinked}, []wire.QuotaAmount{{Bytes: 30}, {Bytes: 500, Files: 1}})
	})
}

// Another host that uses the file may have asked for its size before the rank had it.
func TestRecallCountsADeletedFileWhoseSizeCrossesIt(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Buffer(s.in, "data", 0)
		s.in.Quota.Unlink()
		s.in.HeldElsewhere = true
		w.Alone(func(*op.Op) {
			s.q.OnRecall(w.Root.At, &wire.QuotaRecall{Ino: realm, Seq: 1})
			s.in.HeldElsewhere = false // any later look finds nothing to count
		})
		ct.Equal(w, "busy", ct.One[*wire.QuotaRelease](w).Busy, wire.QuotaAmount{Bytes: 4})
	})
}

func TestRenameStaysWithinItsQuotas(t *testing.T) {
	for to, want := range map[wire.Ino]error{realm: nil, 0: syscall.EXDEV} {
		run(t, func(w *ct.World, s scene) {
			from := w.Cache(ct.DirStat(8, ct.Shared))
			from.Quota.Assume(realm)
			w.Root.Quota.Assume(to)
			w.Go(from, func(o *op.Op) error {
				return s.q.Name(o, &quota.Charge{}, from, &wire.Request{Op: wire.OpRename, NewDir: wire.RootIno})
			}).Ends(want)
		})
	}
}

// A rank that takes over knows of no allowance.
func TestResetForgetsTheAllowance(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Alone(func(*op.Op) { s.q.Reset() })
		x := s.grow(1)
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{})
		s.grant(0)
		x.Waits()
		s.grant(1)
		x.Ends(nil)
	})
}

func TestStatfsShowsTheQuotaOfTheRoot(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Root.Quota.Assume(realm)
		st := wire.Statfs{Total: 1 << 40, Avail: 200}
		x := w.Go(w.Root, func(o *op.Op) error { return s.q.Limit(o, w.Root, &st) })
		s.grant(0)
		x.Ends(nil)
		ct.Equal(w, "statfs", st, wire.Statfs{Total: 1000, Avail: 200, Unavailable: 500})
	})
}
