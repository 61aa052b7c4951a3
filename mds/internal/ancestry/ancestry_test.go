package ancestry

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

func walker(f *ranktest.Fixture) *Walker {
	return &Walker{Log: f.Log, Locator: f.Locator, Peers: f.Peers,
		Replicated: func(_, _ wire.Ino) (bool, bool) { return false, false }}
}

func TestWalkCrossesRanksAndRepeatsALostQuery(t *testing.T) {
	upper, lower := ranktest.New(0), ranktest.New(1)
	a, other := upper.Add(upper.Root, "a", record.ModeDir), upper.Add(upper.Root, "other", record.ModeDir)
	b, sub := upper.Add(a, "b", record.ModeDir), lower.Add(lower.Root, "sub", record.ModeDir)
	lower.Subtrees.Set(record.Subtree{Ino: sub.Ino(), State: record.Imported, Parent: b.Ino()})
	w, client := walker(lower), lower.Client(1)
	lower.Register(wire.OpLookup, request.Steps(
		func(q *request.Request) errno.Code { return w.Within(q, sub, q.Other) },
		func(q *request.Request) errno.Code { return q.Reply(&wire.Reply{}) }))
	for top, want := range map[*cache.Inode]errno.Code{a: errno.OK, other: errno.ESTALE} {
		reply := lower.Send(client, wire.Request{Op: wire.OpLookup, Other: top.Ino()})
		lower.ToPeers, upper.ToPeers, lower.Env.Now = nil, nil, lower.Env.Timers.Next()
		lower.Tick()
		lower.Settle()
		if len(lower.ToPeers) != 1 || len(Blockers(lower.Parked(client)[0])) != 1 {
			t.Fatalf("after the timeout it sent %v", lower.ToPeers)
		}
		walker(upper).OnQuery(1, lower.ToPeers[0].(*wire.Climb))
		w.OnAnswer(upper.ToPeers[0].(*wire.Climbed))
		lower.Settle()
		if reply() == nil || errno.Code(reply().Errno) != want {
			t.Errorf("below %v: %+v, want errno %d", top.Primary(), reply(), want)
		}
	}
}
