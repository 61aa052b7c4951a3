package quota

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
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
	service *Service
	dir     *cache.Inode
	holder  *sessions.Session
}

func (*fixture) Read(_ wire.Ino, done func()) *rstat.Task {
	done()
	return nil
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Fixture: ranktest.New(0)}
	f.Sessions.Times.Revoke = 10e9
	f.service = New(Deps{Env: f.Env, Sessions: f.Sessions, Subtrees: f.Subtrees, ReadStats: f.Read})
	f.Register(wire.OpQuota, f.service)
	f.dir, f.holder = f.Add(f.Root, "d", record.ModeDir), f.Client(1)
	f.dir.Rec.SetLimits(bytes(100))
	wantReply(t, f.ask(f.holder, 100), errno.OK)
	return f
}

func (f *fixture) ask(s *sessions.Session, n uint64) func() *wire.Reply {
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
	if f.pass(9e9); reply() != nil {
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
	if f.pass(idleNs); len(f.service.accounts) != 0 {
		t.Error("the idle account is still open")
	}
}
