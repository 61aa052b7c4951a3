package quota

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// fixture has a quota of 100 bytes, all of which one client holds.
type fixture struct {
	*ranktest.Fixture
	service    *Service
	dir        *cache.Inode
	holder     *sessions.Session
	reads      []func() // in progress
	exactReads int
}

func (f *fixture) Read(dir wire.Ino, done func()) *rstat.Task {
	f.exactReads++
	return f.Peek(dir, done)
}

func (f *fixture) Peek(_ wire.Ino, done func()) *rstat.Task {
	f.reads = append(f.reads, done)
	return nil
}

// Flush also ends the reads.
func (f *fixture) Flush() {
	f.Fixture.Flush()
	for ; len(f.reads) > 0; f.Fixture.Flush() {
		done := f.reads[0]
		f.reads = f.reads[1:]
		done()
	}
}

func (f *fixture) recalls() (n int) {
	for _, m := range f.Sent {
		if recall, is := m.(*wire.QuotaRecall); is && !recall.Poll {
			n++
		}
	}
	return n
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Fixture: ranktest.New(0)}
	f.Sessions.Times.Revoke = 10e9
	f.service = New(Deps{Env: f.Env, Sessions: f.Sessions, Subtrees: f.Subtrees, ReadStats: f.Read, PeekStats: f.Peek})
	f.Register(wire.OpQuota, f.service)
	f.dir, f.holder = f.Add(f.Root, "d", record.ModeDir), f.Client(1)
	f.dir.Rec.SetLimits(bytes(100))
	wantReply(t, f.ask(f.holder, 100), errno.OK)
	return f
}

func (f *fixture) ask(s *sessions.Session, n uint64) func() *wire.Reply {
	defer f.Flush()
	return f.Send(s, wire.Request{Op: wire.OpQuota, Ino: f.dir.Ino(), Quota: &wire.QuotaRequest{Need: bytes(n)}})
}

func (f *fixture) pass(ns int64) {
	f.Env.Now += ns
	f.service.Run()
	f.Flush()
}

func (f *fixture) release(unlinked uint64) {
	recall := f.Sent[len(f.Sent)-1].(*wire.QuotaRecall)
	f.service.OnRelease(f.holder, &wire.QuotaRelease{Ino: recall.Ino, Seq: recall.Seq, Unlinked: bytes(unlinked)})
	f.Flush()
}

func wantReply(t *testing.T, reply func() *wire.Reply, want errno.Code) {
	t.Helper()
	if m := reply(); m == nil || m.Errno != uint32(want) {
		t.Fatalf("the reply is %+v, want errno %d", m, want)
	}
}

func TestRoundWaitsForAHolderUntilTheDeadline(t *testing.T) {
	f := newFixture(t)
	reply := f.ask(f.Client(2), 1)
	f.pass(9e9)
	if reply() != nil {
		t.Fatal("the round did not wait for the holder")
	}
	f.pass(1e9)
	wantReply(t, reply, errno.OK)
}

func TestIdleAccountStaysForUnlinkedFilesOnly(t *testing.T) {
	f := newFixture(t)
	f.pass(idleNs)
	f.release(100)
	reply := f.ask(f.Client(2), 1)
	f.release(100)
	wantReply(t, reply, errno.EDQUOT)
	f.pass(idleNs)
	f.release(0)
	f.pass(idleNs)
	if len(f.service.accounts) != 0 {
		t.Error("the idle account is still open")
	}
}

func TestRefusalsRecallNoAllowance(t *testing.T) {
	f := newFixture(t)
	job, reads := f.Client(2), f.exactReads
	for range 100 {
		wantReply(t, f.ask(job, 101), errno.EDQUOT)
	}
	if n := f.exactReads - reads; f.recalls() != 0 || n > exactBurst {
		t.Errorf("100 refusals caused %d recalls of allowances and %d of delegations", f.recalls(), n)
	}
}

func TestRefusalSeesWhatWasFreedJustBefore(t *testing.T) {
	f := newFixture(t)
	job := f.Client(2)
	f.dir.Dir().Header.RBytes = 60
	reply := f.ask(job, 50)
	f.release(30)
	wantReply(t, reply, errno.EDQUOT)

	f.dir.Dir().Header.RBytes = 40
	reply = f.ask(job, 50)
	f.release(30) // answers the poll
	wantReply(t, reply, errno.EDQUOT)
	if f.recalls() != 1 {
		t.Errorf("%d recalls, want 1", f.recalls())
	}
	reply = f.ask(job, 50)
	f.pass(recallAgainNs) // the holder is silent
	wantReply(t, reply, errno.EDQUOT)

	reply = f.ask(job, 50)
	f.release(0) // the poll
	f.release(0) // the round
	wantReply(t, reply, errno.OK)
}

func TestUnlinkedFileOfSeveralClientsCountsOnce(t *testing.T) {
	l := ledger{holders: map[uint64]holding{
		1: {unlinked: wire.QuotaAmount{Bytes: 35, Files: 2}, files: []wire.UnlinkedFile{{Ino: 7, Bytes: 30}}},
		2: {unlinked: wire.QuotaAmount{Bytes: 20, Files: 1}, files: []wire.UnlinkedFile{{Ino: 7, Bytes: 20}}},
	}}
	if got, want := l.unlinked(), (wire.QuotaAmount{Bytes: 35, Files: 2}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestManyAccountsAreClosedInTurns(t *testing.T) {
	f := newFixture(t)
	for i := range 3 * env.TurnWork {
		f.Inos.Refill()
		f.service.account(f.Add(f.Root, fmt.Sprint(i), record.ModeDir), wire.Everyone)
	}
	f.Flush()
	f.pass(idleNs)
	if n := len(f.service.accounts); n < 2*env.TurnWork {
		t.Errorf("one step has left only %d accounts", n)
	}
	for range 4 {
		f.pass(1)
	}
	if n := len(f.service.accounts); n != 1 {
		t.Errorf("%d accounts are open, want that with a holder", n)
	}
}
