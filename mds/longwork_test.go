package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/wire"
)

// manyCaps is enough for several turns, and fewStepWork is less than a step that visits all would do.
const (
	manyCaps    = 6 * env.TurnWork
	fewStepWork = manyCaps - env.TurnWork/2
)

// hoarder returns a client that has created manyCaps files for writing, and another client.
func hoarder(t *testing.T) (w *world, c, other *client, files []wire.Ino) {
	w, c, other, top := lastRank(t, 1, 1<<30)
	var dir wire.Ino
	for i := range manyCaps {
		if i%256 == 0 {
			dir = c.mkdir(top, fmt.Sprint(i))
		}
		m := &wire.Request{Op: wire.OpCreate, Ino: dir, Name: fmt.Sprint(i), Mode: 0o644, Want: caps.FileWr}
		files = append(files, c.made(m, c.must(m)))
	}
	w.quiet()
	w.mostWork = 0
	return w, c, other, files
}

// finishJobs runs the rank's jobs, and fails unless they took several short steps.
func (w *world) finishJobs(what string) {
	w.t.Helper()
	if w.r.env.Jobs() == 0 {
		w.t.Errorf("%s took one step", what)
	}
	for w.r.env.Jobs() > 0 {
		w.tick(1e6)
	}
	if w.mostWork > fewStepWork {
		w.t.Errorf("%s: a step did %d units", what, w.mostWork)
	}
}

func (c *client) deliver(m wire.Message) {
	c.w.step(Event{Kind: FromSession, Session: c.key, Msg: m, Identity: c.id})
}

func (c *client) count(kind wire.Type) (n int) {
	for _, m := range c.msgs {
		if m.WireType() == kind {
			n++
		}
	}
	return n
}

func TestManyCapsGoStaleReturnAndCloseInTurns(t *testing.T) {
	w, c, other, files := hoarder(t)
	s := w.r.sessions.Get(uint64(c.key))
	w.tick(16e9)
	w.finishJobs("going stale")
	c.msgs = nil
	c.deliver(&wire.Renew{})
	w.finishJobs("the renewal")
	w.quiet()
	if c.count(wire.TCapGrant) < s.Caps.Len() || s.Caps.Len() < manyCaps {
		t.Errorf("%d grants for %d caps", c.count(wire.TCapGrant), s.Caps.Len())
	}

	other.deliver(&wire.Renew{})
	c.deliver(&wire.SessionClose{})
	last := files[manyCaps-1]
	tid := other.ask(chmodRequest(last))
	w.quiet()
	if other.replies[tid] != nil || c.count(wire.TSessionClosed) > 0 {
		t.Error("a cap that is not dropped yet does not block, or the session is closed already")
	}
	w.finishJobs("the close")
	w.quiet()
	if other.wait(tid).Errno != 0 || c.count(wire.TSessionClosed) != 1 || s.Caps.Len() != 0 ||
		len(w.r.cache.Inode(last).Rec.Ranges) != 0 {
		t.Errorf("%d caps are left; the last file has %v", s.Caps.Len(), w.r.cache.Inode(last).Rec.Ranges)
	}
	w.r.caps.Check()
}

func TestManyCapsAreFencedInTurns(t *testing.T) {
	w, c, _, files := hoarder(t)
	s := w.r.sessions.Get(uint64(c.key))
	w.step(Event{Kind: SessionDenied, Session: c.key})
	w.quiet()
	w.finishJobs("the eviction")
	for _, ino := range files {
		if in := w.r.cache.Inode(ino); in.Caps.Get(s.ID()).Issued&caps.AnyWrite != 0 || !in.File().Probing {
			t.Fatalf("%v is not fenced, or its size is not being recovered", in)
		}
	}
	w.tick(30e9)
	w.finishJobs("the end of the fenced session")
	w.r.caps.Check()
	if s.Caps.Len()+len(w.r.sessions.Fenced()) != 0 {
		t.Errorf("%d caps of %d fenced sessions are left", s.Caps.Len(), len(w.r.sessions.Fenced()))
	}
}

func TestManyCapsAreShedInTurnsForTheNextProcess(t *testing.T) {
	w, c, _, files := hoarder(t)
	c.deliver(&wire.SessionResume{Instance: c.inst, Clean: true, Open: files[:3]})
	w.finishJobs("the takeover")
	w.quiet()
	if c.count(wire.TSessionResumed) != 1 || w.r.sessions.Get(uint64(c.key)).Caps.Len() > 4 ||
		w.r.cache.Inode(files[2]).Caps.Len() != 1 {
		t.Errorf("%d caps are left", w.r.sessions.Get(uint64(c.key)).Caps.Len())
	}
}

func TestManyCapsAndHeldRequestsAreRecoveredInTurns(t *testing.T) {
	w, c, other, files := hoarder(t)
	w.rk.rest()
	w.crash()
	w.nextLife()
	w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
	c.passive = true // the world is slow with so many answers
	other.reconnect()
	w.quiet()
	const held = 2000
	for range held {
		other.inject(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "missing"})
	}
	for i, ino := range files {
		declared := wire.ReconnectCap{Ino: ino, Parent: c.names[ino].parent, Name: c.names[ino].name, Issued: c.caps[ino].Pending}
		c.deliver(&wire.Reconnect{Instance: c.inst, Caps: []wire.ReconnectCap{declared}})
		if i%256 == 0 {
			w.quiet()
		}
	}
	w.quiet()
	c.msgs, c.known, other.order, w.mostWork = nil, false, nil, 0
	c.deliver(&wire.Reconnect{Instance: c.inst, Last: true})
	late := other.inject(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "missing"})
	w.finishJobs("the recovery")
	w.quiet()
	if !c.known || c.count(wire.TCapGrant) < manyCaps || len(other.order) != held+1 || other.order[held] != late {
		t.Errorf("known: %v, %d grants, %d replies", c.known, c.count(wire.TCapGrant), len(other.order))
	}
}

func TestALongReleaseIsHandledInTurns(t *testing.T) {
	w, c, _, files := hoarder(t)
	s, m := w.r.sessions.Get(uint64(c.key)), &wire.CapRelease{}
	for _, ino := range files {
		rec := w.r.cache.Inode(ino).Caps.Get(s.ID())
		m.Caps = append(m.Caps, wire.ReleasedCap{Ino: ino, CapID: rec.ID, Mseq: rec.Mseq, IssueSeq: rec.Seq})
	}
	others := s.Caps.Len() - manyCaps
	c.deliver(m)
	w.finishJobs("the release")
	if s.Caps.Len() != others {
		t.Errorf("%d caps are left, want %d", s.Caps.Len(), others)
	}
}

func TestManyFileLocksAreDroppedInTurns(t *testing.T) {
	w, c, other, files := hoarder(t)
	lock := func(ino wire.Ino) *wire.Request {
		return &wire.Request{Op: wire.OpSetlk, Ino: ino, Lock: wire.FileLock{Type: wire.LockWrite, End: EOFLock, Owner: 1, Wait: true}}
	}
	for _, ino := range files {
		c.must(lock(ino))
	}
	waiting := other.ask(lock(files[manyCaps-1]))
	w.quiet()
	w.mostWork = 0
	c.deliver(&wire.SessionClose{})
	w.quiet()
	if other.replies[waiting] != nil {
		t.Error("the last lock was dropped in the first turn")
	}
	w.finishJobs("the close")
	w.quiet()
	if other.wait(waiting).Errno != 0 || w.r.locks.Files() != 1 {
		t.Errorf("%d files are locked; want the one that the other client waited for", w.r.locks.Files())
	}
}

func TestFilesOfADeadWriterAreCheckedInTurns(t *testing.T) {
	w, _, other, files := hoarder(t)
	w.crash()
	w.nextLife()
	w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
	other.reconnect()
	probing := func() (n int) {
		for _, ino := range files {
			if in := w.r.cache.Inode(ino); in != nil && in.File() != nil && in.File().Probing {
				n++
			}
		}
		return n
	}
	w.until("the first probes", func() bool {
		return w.r.State() != clustermap.RankReconnect || w.r.env.Jobs() > 0 && probing() > 0
	})
	if n := probing(); n == 0 || n > env.TurnWork {
		t.Errorf("the first turn began %d probes", n)
	}
}

func TestRecoveringRankLimitsWhatItHolds(t *testing.T) {
	w, a, b, dir := lastRank(t, 1, 1<<20)
	const size = 60 << 10
	value := make([]byte, size)
	flood := func(c *client, flags wire.ReqFlags) (hangups int) {
		for range recovery.MaxHeldBytes/size + 1 {
			c.inject(&wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: "user.x", Xval: value, Flags: flags})
			hangups += len(w.r.eff.Hangup)
		}
		return hangups
	}
	w.crash()
	w.nextLife()
	if n := flood(a, 0); n != 1 {
		t.Errorf("during replay: %d hang-ups", n)
	}
	w.step(Event{Kind: SessionGone, Session: a.key})
	w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
	first := a.tid + 1
	flood(a, 0)
	if a.replies[first] != nil || a.replies[a.tid] == nil || a.replies[a.tid].Errno != uint32(errno.EBUSY) {
		t.Errorf("the first new request got %+v, and the last %+v", a.replies[first], a.replies[a.tid])
	}
	flood(b, wire.ReqReplay)
	if !b.evicted || a.evicted {
		t.Errorf("evicted for resent requests: %v; for new ones: %v", b.evicted, a.evicted)
	}
}

func TestCapsOnADeepChainAreReclaimedWithFewReads(t *testing.T) {
	const depth = 200
	w, a, b, dir := lastRank(t, 1, 256<<20)
	for range depth {
		dir = a.mkdir(dir, "d")
	}
	w.rk.rest()
	w.r.newSegment()
	w.r.log.ExpireBefore(w.r.log.End())
	w.rk.rest()
	w.r.log.ExpireSoon()
	w.rk.rest()
	w.crash()
	w.nextLife()
	w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
	a.reconnect()
	b.reconnect()
	for _, ev := range w.inbox {
		w.step(ev)
	}
	w.inbox, w.indexOps = nil, 0
	for len(w.ops) > 0 {
		w.endOp(0) // every read takes equally long
	}
	w.until("active", w.r.env.Active)
	if got := w.r.sessions.Get(uint64(a.key)).Caps.Len(); got < depth || w.indexOps < depth/2 || w.indexOps > 12*depth {
		t.Errorf("%d caps were reclaimed with %d reads of the index", got, w.indexOps)
	}
}
