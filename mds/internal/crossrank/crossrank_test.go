package crossrank

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

// rank has one directory.
type rank struct {
	*ranktest.Fixture
	txns Manager
	dir  *cache.Inode
}

func newRank(n wire.Rank) *rank {
	f := ranktest.New(n)
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	tree := &namespace.Tree{Locator: f.Locator, Log: f.Log, Updates: f.Updates, Inos: &f.Inos,
		Unlinked: func(_, _ *cache.Inode) {}, Replicas: replicas, Stats: rstat.New(deps, &replicas.Rstats, nil, new(int64))}
	r := &rank{Fixture: f, dir: f.Add(f.Root, "d", record.ModeDir)}
	r.txns.Init(Deps{Tree: tree, Strays: namespace.NewStrays(tree, f.Sessions, purge.IO{Env: f.Env}), Requests: f.Pipeline,
		Leases: f.Caps.Leases, Peers: f.Peers})
	return r
}

// deliver passes the messages of r to its peer.
func (r *rank) deliver(to *rank) {
	r.Flush()
	for ; len(r.ToPeers) > 0; r.ToPeers = r.ToPeers[1:] {
		to.txns.Handle(r.Env.Rank, r.ToPeers[0])
	}
	to.Flush()
}

// prepareLink has rank a link to a file of rank b, until b has prepared.
func prepareLink() (a, b *rank, file *cache.Inode, reply func() *wire.Reply) {
	a, b = newRank(0), newRank(1)
	file = b.Add(b.dir, "f", record.ModeReg)
	a.Register(wire.OpLink, request.Steps(func(q *request.Request) errno.Code {
		q.Remote.Rank = 1
		return a.txns.Begin(q, q.Other)
	}, nil))
	reply = a.Send(a.Client(1), wire.Request{Op: wire.OpLink, Ino: a.dir.Ino(), Name: "g", Other: file.Ino()})
	a.deliver(b)
	return a, b, file, reply
}

func TestPreparedPartSharesIversionWithOtherUpdates(t *testing.T) {
	a, b, file, reply := prepareLink()
	var seenLinks uint32
	b.Register(wire.OpSetattr, request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(&file.Lock[cache.LockAuth]) // which the transaction does not hold
		return errno.OK
	}, func(*request.Request) errno.Code {
		seenLinks = file.Rec.Nlink
		return errno.OK
	}))
	other := b.Client(2)
	b.Send(other, wire.Request{Op: wire.OpSetattr})
	if len(other.Parked) != 0 {
		t.Fatal("an unrelated update waits for the coordinator")
	}
	if l := b.Version(file); len(l.Owners()) != 1 || b.txns.Holder(l.Owners()[0], "") == nil {
		t.Errorf("iversion is held by %v", l.Owners())
	}
	if !b.Prepared(file) || a.Prepared(a.dir) || a.Version(a.dir.Dir().Lookup("g")).Idle() {
		t.Error("the participant must count as prepared, and the coordinator only hold its dversion")
	}
	b.deliver(a)
	a.deliver(b)
	b.deliver(a)
	if reply() == nil || reply().Early || reply().Far.Type != record.ModeReg || seenLinks != 1 || file.Rec.Nlink != 2 {
		t.Errorf("reply %+v; the other update saw %d links", reply(), seenLinks)
	}
	if b.Prepared(file) || a.txns.Len()+b.txns.Len() != 0 {
		t.Error("the transaction has not ended")
	}
}

func TestEndOfTheSessionAborts(t *testing.T) {
	a, b, file, _ := prepareLink()
	a.Kill(a.Sessions.Get(1))
	a.deliver(b)
	if file.Rec.Nlink != 1 || !b.Version(file).Idle() || a.txns.Len()+b.txns.Len() != 0 {
		t.Errorf("%d links, iversion held by %v", file.Rec.Nlink, b.Version(file).Owners())
	}
}

func TestInvalidPartIsRefused(t *testing.T) {
	b := newRank(1)
	b.txns.Handle(0, &wire.Prepare{ID: 1, Inodes: []wire.InodeChange{{Ino: wire.RootIno}}})
	b.Flush()
	if b.txns.Len() != 0 || errno.Code(b.ToPeers[0].(*wire.Prepared).Errno) != errno.EIO {
		t.Errorf("vote %+v", b.ToPeers[0])
	}
}
