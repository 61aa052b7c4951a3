package diag

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

func TestWaiterNamesTheHolderOfItsLock(t *testing.T) {
	f := ranktest.New(0)
	x, in := &Explainer{Pipeline: f.Pipeline}, f.Add(f.Root, "f", record.ModeReg)
	f.Register(wire.OpSetattr, request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(&in.Lock[cache.LockAuth])
		return errno.OK
	}, func(q *request.Request) errno.Code { return q.ParkLocked("stuck") }))
	holder, waiter := f.Client(1), f.Client(2)
	f.Send(holder, wire.Request{Op: wire.OpSetattr, Tid: 7})
	f.Send(waiter, wire.Request{Op: wire.OpSetattr})
	if got := x.Request(f.Parked(waiter)[0]); len(got) != 1 || got[0].Kind != "request" || got[0].Tid != 7 {
		t.Errorf("the waiter waits for %+v", got)
	}
	if got := x.Request(f.Parked(holder)[0]); got[0].Text != "mds rank 0: stuck" {
		t.Errorf("the holder waits for %+v", got)
	}
	x.Waits = append(x.Waits, func(*request.Request) []waits.Blocker { return waits.Rank(3, "to answer") })
	if got := x.Request(f.Parked(holder)[0]); got[0].Rank != 3 {
		t.Errorf("a component's explanation is ignored: %+v", got)
	}
}

func TestLastOfALongQueueNamesOnlyItsHead(t *testing.T) {
	f := ranktest.New(0)
	in := f.Add(f.Root, "f", record.ModeReg)
	f.Register(wire.OpSetattr, request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(&in.Lock[cache.LockAuth])
		return errno.OK
	}, func(q *request.Request) errno.Code { return q.ParkLocked("stuck") }))
	holder, queued, last := f.Client(1), f.Client(2), f.Client(3)
	f.Send(holder, wire.Request{Op: wire.OpSetattr})
	for range 3 * maxQueueShown {
		f.Send(queued, wire.Request{Op: wire.OpSetattr})
	}
	f.Send(last, wire.Request{Op: wire.OpSetattr})
	f.Parked(holder)[0].Unlock()
	got := (&Explainer{Pipeline: f.Pipeline}).Request(f.Parked(last)[0])
	if len(got) != maxQueueShown || !strings.Contains(got[0].Text, "before it in the queue") {
		t.Errorf("%d blockers: %+v", len(got), got)
	}
}

func TestFindTakesPathsAndNumbers(t *testing.T) {
	f := ranktest.New(0)
	dir := f.Add(f.Root, "d", record.ModeDir)
	file := f.Add(dir, "f", record.ModeReg)
	for name, want := range map[string]*cache.Inode{"/": f.Root, "d/./f": file, dir.Ino().String() + "/f": file,
		"/d/g": nil, "/d/f/g": nil, "0x99999": nil} {
		if got, err := (&Explainer{Pipeline: f.Pipeline}).Find(name); got != want || (err != nil) != (want == nil) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestEachWaitNamesTheRevokeOfItsOwnInode(t *testing.T) {
	f := ranktest.New(0)
	f.Register(wire.OpSetattr, request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(&f.Cache.Inode(q.Ino).Lock[cache.LockAuth])
		return errno.OK
	}, func(*request.Request) errno.Code { return errno.OK }))
	holder, waiter := f.Client(1), f.Client(2)
	for _, name := range []string{"a", "b"} {
		in := f.Add(f.Root, name, record.ModeReg)
		f.Caps.Stat(in, holder, wire.MaskAll, 0)
		f.Send(waiter, wire.Request{Op: wire.OpSetattr, Ino: in.Ino()})
	}
	for i := range 2 {
		q := f.Parked(waiter)[i]
		got := (&Explainer{Pipeline: f.Pipeline}).Request(q)[0]
		if got.Kind != "client" || got.Ino != q.Ino.String() || !strings.Contains(got.Text, got.Ino) {
			t.Errorf("%v waits for %+v", q, got)
		}
	}
}
