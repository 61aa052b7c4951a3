package request_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func lookup(w *ct.World, name string) *ct.Operation {
	return w.Go(nil, func(o *op.Op) error {
		return w.Requests.Run(o, &wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: name})
	})
}

func redirect(w *ct.World, r *wire.Request, m wire.Redirect) {
	m.Tid, m.Ino = r.Tid, wire.RootIno
	w.Alone(func(*op.Op) { w.Requests.OnRedirect(w.Sessions.With(w.RankOf(r)), &m) })
}

func TestRedirectIsFollowedAndRemembered(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		w.Caller.UID = 1000
		x := lookup(w, "a")
		redirect(w, w.Asked(wire.OpLookup), wire.Redirect{Rank: 1})
		r := w.Asked(wire.OpLookup)
		ct.Equal(w, "rank and user", []int{int(w.RankOf(r)), int(r.UID)}, []int{1, 1000})
		w.Refuse(r, syscall.ENOENT)
		x.Ends(syscall.ENOENT)
		lookup(w, "b")
		ct.Equal(w, "rank of the next request", w.RankOf(w.Asked(wire.OpLookup)), 1)
	})
}

func TestNameGoesToTheRankOfItsPart(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		cookie := wire.NameCookie("a")
		lookup(w, "a")
		redirect(w, w.Asked(wire.OpLookup), wire.Redirect{Rank: 1, Frag: &wire.Frag{Ino: 50, From: cookie, To: cookie + 1}})
		lookup(w, "a")
		lookup(w, "b")
		var got []string
		for _, r := range w.AskedAll(wire.OpLookup, wire.OpLookup, wire.OpLookup) {
			got = append(got, fmt.Sprintf("%s in %d at %d", r.Name, r.Ino, w.RankOf(r)))
		}
		ct.Equal(w, "requests", got, []string{"a in 50 at 1", "a in 50 at 1", "b in 1 at 0"})
	})
}

func TestRequestPausesBetweenRanksThatNameEachOther(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		lookup(w, "a")
		for range request.MaxHops + 1 {
			r := w.Asked(wire.OpLookup)
			redirect(w, r, wire.Redirect{Rank: 1 - w.RankOf(r)})
		}
		w.AskedAll()
		w.Pass(request.HopPause)
		w.Asked(wire.OpLookup)
	})
}

func TestKilledCallerAbandonsItsCall(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		var cl *request.Call
		w.Caller.Progress = &mountstate.Progress{}
		w.Go(nil, func(o *op.Op) error {
			cl = w.Requests.Send(o, &wire.Request{Op: wire.OpMkdir, Ino: wire.RootIno, Name: "d"})
			cl.OnAbandon = func() { w.Note("abandoned") }
			return w.Requests.Finish(o, cl)
		}).Waits().Kill().Ends(op.ErrInterrupted)
		w.Noted("abandoned")
		ct.Equal(w, "progress, which another request of the kernel may use", cl.Progress, nil)
		w.Reply(w.Asked(wire.OpMkdir), wire.Reply{Target: ct.DirStat(7, ct.Shared)})
		ct.Equal(w, "the reply is applied", w.Inodes.Get(7) != nil, true)
	})
}

func TestRefreshAsksUntilTheAttributesAreShown(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		in := w.File(7, caps.Pin|caps.AuthShared)
		w.Go(in, func(o *op.Op) error { return w.Requests.Refresh(o, in, wire.MaskAuth) }).Ends(nil)
		w.AskedAll()
		x := w.Go(in, func(o *op.Op) error { return w.Requests.Refresh(o, in, wire.MaskFile) })
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: &wire.InodeStat{Ino: 7, Valid: wire.MaskAuth}})
		x.Waits()
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: &wire.InodeStat{Ino: 7, Valid: wire.MaskFile}})
		x.Ends(nil)
		ct.Equal(w, "referenced", in.Referenced(), false)
	})
}

func TestOnlyEarlierCallsPredateAChange(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		w.With(w.Root, func(o *op.Op) {
			before := w.Requests.Send(o, &wire.Request{Op: wire.OpReaddir, Ino: wire.RootIno})
			w.Requests.Outdate(w.Root)
			after := w.Requests.Send(o, &wire.Request{Op: wire.OpReaddir, Ino: wire.RootIno})
			ct.Equal(w, "predates", []bool{before.Predates(w.Root), after.Predates(w.Root)}, []bool{true, false})
		})
	})
}
