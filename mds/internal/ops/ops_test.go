package ops

import (
	"cmp"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

type host struct {
	Placement
}

func (host) BeforeFilling(*request.Request, *cache.Inode) errno.Code { return errno.OK }

func (host) Created(*cache.Dentry) {}
func (host) Renamed(*cache.Dentry) {}

type fixture struct {
	*ranktest.Fixture
	t      *testing.T
	server *Server
	client *sessions.Session
}

const root = wire.RootIno

func setup(t *testing.T) *fixture {
	f := ranktest.New(0)
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	tree := &namespace.Tree{Locator: f.Locator, Log: f.Log, Updates: f.Updates, Inos: &f.Inos,
		Unlinked: func(_, _ *cache.Inode) {}, Replicas: replicas, Stats: rstat.New(deps, &replicas.Rstats, nil, new(int64))}
	data := purge.IO{Store: f.Store, Env: f.Env}
	s := &Server{Tree: tree, Strays: namespace.NewStrays(tree, f.Sessions, data), Truncator: purge.NewTruncator(data),
		Requests: f.Pipeline, Caps: f.Caps, Placement: host{},
		Layouts: &layout.Policy{Env: tree.Env, Ancestors: &tree.Replicas.Ancestors, Default: wire.PlainLayout(0, 1<<22)}}
	s.Register()
	return &fixture{f, t, s, f.Client(1)}
}

func (f *fixture) do(want errno.Code, m wire.Request) *wire.Reply {
	f.t.Helper()
	for _, in := range f.Cache.All { // the client answers no revoke
		if rec := in.Caps.Get(f.client.ID()); rec != nil {
			f.Caps.Forget(in, f.client, rec)
		}
	}
	reply := f.Send(f.client, m)
	f.Flush()
	if reply() == nil || errno.Code(reply().Errno) != want {
		f.t.Fatalf("%v %q to %q: %+v, want errno %d", m.Op, m.Name, m.NewName, reply(), want)
	}
	return reply()
}

func TestRenameErrors(t *testing.T) {
	f := setup(t)
	a := f.Add(f.Root, "a", record.ModeDir)
	b := f.Add(a, "b", record.ModeDir)
	f.Add(f.Root, "empty", record.ModeDir)
	f.Add(f.Root, "f", record.ModeReg)
	for _, c := range []struct {
		want errno.Code
		m    wire.Request
	}{
		{errno.ENOENT, wire.Request{Name: "none", NewName: "f"}},
		{errno.ENOENT, wire.Request{Name: "f", NewName: "none", RenameFlags: wire.RenameExchange}},
		{errno.EINVAL, wire.Request{Name: "f", NewName: "a", RenameFlags: wire.RenameExchange | wire.RenameNoReplace}},
		{errno.EINVAL, wire.Request{Name: "a", NewDir: b.Ino(), NewName: "x"}},
		{errno.EINVAL, wire.Request{Ino: a.Ino(), Name: "b", NewName: "a", RenameFlags: wire.RenameExchange}},
		{errno.ENOTEMPTY, wire.Request{Ino: a.Ino(), Name: "b", NewName: "a"}},
		{errno.ENOTEMPTY, wire.Request{Name: "empty", NewName: "a"}},
		{errno.ENOTDIR, wire.Request{Name: "a", NewName: "f"}},
		{errno.EISDIR, wire.Request{Name: "f", NewName: "empty"}},
		{errno.EEXIST, wire.Request{Name: "a", NewName: "empty", RenameFlags: wire.RenameNoReplace}},
		{errno.OK, wire.Request{Name: "a", NewName: "empty"}},
	} {
		c.m.Op, c.m.Ino, c.m.NewDir = wire.OpRename, cmp.Or(c.m.Ino, root), cmp.Or(c.m.NewDir, root)
		f.do(c.want, c.m)
	}
}

func TestLinkedFileMovesToLinksAndThenToStrays(t *testing.T) {
	f := setup(t)
	in := f.Cache.Inode(f.do(errno.OK, wire.Request{Op: wire.OpCreate, Ino: root, Name: "f"}).Target.Ino)
	f.do(errno.OK, wire.Request{Op: wire.OpLink, Ino: root, Name: "g", Other: in.Ino()})
	f.do(errno.OK, wire.Request{Op: wire.OpUnlink, Ino: root, Name: "f"})
	if !in.InLinksDir() || len(in.Rec.Backs) != 1 || in.Rec.Backs[0].Name != "g" {
		t.Errorf("primary dentry %v, backpointers %v", in.Primary(), in.Rec.Backs)
	}
	f.do(errno.OK, wire.Request{Op: wire.OpUnlink, Ino: root, Name: "g"})
	if h := f.Root.Dir().Header; !in.Parent().Ino().IsStrayDir() || h.Entries+h.RFiles != 0 {
		t.Errorf("primary dentry %v, header %+v", in.Primary(), h)
	}
}

func TestTruncationHoldsIversion(t *testing.T) {
	f := setup(t)
	in := f.Add(f.Root, "f", record.ModeReg)
	in.Rec.Size = 100
	f.do(errno.OK, wire.Request{Op: wire.OpSetattr, Ino: in.Ino(), Set: wire.SetSize})
	f.do(errno.OK, wire.Request{Op: wire.OpSetattr, Ino: in.Ino(), Set: wire.SetMode})
	if owners := f.Version(in).Owners(); len(owners) != 1 || f.server.Holder(owners[0]) == nil || f.Prepared(in) {
		t.Fatalf("iversion is held by %v", owners)
	}
	for range 3 {
		f.server.Truncator.Run(f.Log.Durable())
		f.Flush()
	}
	if !f.Version(in).Idle() || in.Rec.CutFrom != 0 || in.Pins() != 0 {
		t.Errorf("afterwards: held by %v, intent %d, %d pins", f.Version(in).Owners(), in.Rec.CutFrom, in.Pins())
	}
}

func TestListingAtTheLeaseLimitRevokesNothing(t *testing.T) {
	f := setup(t)
	f.Add(f.Root, "a", record.ModeReg)
	f.Add(f.Root, "b", record.ModeReg)
	for range issuer.MaxLeases - 1 {
		f.client.Leases.Add(&cache.Lease{})
	}
	list := f.do(errno.OK, wire.Request{Op: wire.OpReaddir, Ino: root}).Entries
	if list[0].Lease == nil || list[1].Lease != nil || f.client.Leases.Revoking != 0 {
		t.Errorf("entries %+v, %d revokes", list, f.client.Leases.Revoking)
	}
}
