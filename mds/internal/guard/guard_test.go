package guard

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

func TestKeyReachesOnlyItsPathAndItsOwnUnlinkedFiles(t *testing.T) {
	f := ranktest.New(0)
	replicas := replica.New(replica.Deps{Locator: f.Locator}, f.Sessions.Quiet)
	g := &Guard{Pipeline: f.Pipeline, Ancestors: &replicas.Ancestors, inUse: true}
	f.Guard = g
	f.Register(wire.OpOpen, request.Steps(
		func(*request.Request) errno.Code { return errno.OK },
		func(q *request.Request) errno.Code { return q.Reply(&wire.Reply{}) }))
	s := f.Client(1)
	s.Policy = &confine.Policy{Scope: confine.ParseScope("/home")}
	home := f.Add(f.Root, "home", record.ModeDir)
	open, closed := f.Add(home, "open", record.ModeReg), f.Add(home, "closed", record.ModeReg)
	f.Caps.Ensure(open, s)
	for _, in := range []*cache.Inode{open, closed} {
		in.Rec.Nlink = 0
		g.Unlinked(in, nil)
	}
	inside, outside := f.Add(home, "inside", record.ModeReg), f.Add(f.Root, "outside", record.ModeReg)
	for in, want := range map[*cache.Inode]bool{inside: true, outside: false, open: true, closed: false} {
		rep := f.Send(s, wire.Request{Op: wire.OpOpen, Ino: in.Ino()})()
		if bits := g.PermittedCaps(s, in, caps.FileRd); (rep.Errno == 0) != want || (bits != 0) != want {
			t.Errorf("%v: errno %d, caps %v", in.Primary(), rep.Errno, bits)
		}
	}
}
