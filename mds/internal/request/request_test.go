package request_test

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// touch is an update of an inode under iauth.
type touch struct {
	*ranktest.Fixture
	hold             bool
	applied, aborted int
}

func setup() (*touch, wire.Request) {
	x := &touch{Fixture: ranktest.New(0)}
	x.Register(wire.OpSetattr, x)
	return x, wire.Request{Op: wire.OpSetattr, Ino: x.Add(x.Root, "f", record.ModeReg).Ino()}
}

func (x *touch) Abort(*request.Request) { x.aborted++ }

func (x *touch) Plan(q *request.Request) (e errno.Code) {
	if q.In, e = q.Inode(q.Ino); e == errno.OK {
		q.Locks.X(&q.In.Lock[cache.LockAuth])
	}
	return e
}

func (x *touch) Apply(q *request.Request) errno.Code {
	if x.hold {
		return q.ParkLocked("test")
	}
	x.applied++
	q.DependOn(&q.In.Stamp)
	ent := x.Updates.Begin()
	ent.AddInode(q.In)
	q.Commit(ent, q.Ino)
	return q.Reply(&wire.Reply{})
}

func TestReplyWaitsOnlyForUpdatesOfOtherClients(t *testing.T) {
	x, m := setup()
	a := x.Client(1)
	x.Send(a, m)
	own, other := x.Send(a, m), x.Send(x.Client(2), m)
	if own() == nil || !own().Early || other() != nil {
		t.Fatalf("before the journal write: author %+v, other client %+v", own(), other())
	}
	x.Flush()
	if other() == nil {
		t.Error("no reply after the journal write")
	}
}

func TestResentUpdateIsAppliedOnce(t *testing.T) {
	x, m := setup()
	s := x.Client(1)
	m.Tid, m.Flags = 9, wire.ReqRetry
	x.Send(s, m)
	again := x.Send(s, m)
	x.Flush()
	if x.applied != 1 || again() == nil || again().Early {
		t.Errorf("applied %d times, second reply %+v", x.applied, again())
	}
}

func TestKillReleasesLocksAndPins(t *testing.T) {
	x, m := setup()
	holder := x.Client(1)
	x.hold = true
	x.Send(holder, m)
	x.hold = false
	waiter, ref := x.Send(x.Client(2), m), x.Parked(holder)[0].Ref()
	if waiter() != nil {
		t.Fatal("two requests hold one xlock")
	}
	x.Kill(holder)
	x.Settle()
	if pins := x.Cache.Inode(m.Ino).Pins(); waiter() == nil || x.aborted != 1 || ref.Alive() || pins != 0 {
		t.Errorf("reply %+v, %d aborts, alive %v, %d pins", waiter(), x.aborted, ref.Alive(), pins)
	}
}

func TestUncachedInodeIsRedirectedOrStale(t *testing.T) {
	x, m := setup()
	s := x.Client(1)
	m.Ino++
	missing := x.Send(s, m)
	x.Flush()
	if missing() == nil || errno.Code(missing().Errno) != errno.ESTALE {
		t.Errorf("unknown inode: %+v", missing())
	}
	x.Subtrees.Set(record.Subtree{Ino: m.Ino, State: record.Exported, Rank: 3})
	x.Send(s, m)
	if to, ok := x.Sent[len(x.Sent)-1].(*wire.Redirect); !ok || to.Rank != 3 {
		t.Errorf("exported inode: %+v", x.Sent[len(x.Sent)-1])
	}
}

func TestUpdatesWaitForTheJournalBacklog(t *testing.T) {
	x, m := setup()
	s := x.Client(1)
	x.Cache.SetLimit(256 << 10)
	for x.Log.End()-x.Log.Durable() <= x.MaxBacklog() {
		x.Send(s, m)
	}
	held := x.Send(s, m)
	x.ReleaseThrottled()
	if held() != nil {
		t.Fatal("an update ran past the limit")
	}
	x.Flush()
	x.ReleaseThrottled()
	if held() == nil {
		t.Error("it did not run after the journal write")
	}
}
