package repair

import (
	"context"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// objectStore is walk.Objects over the OSDs.
type objectStore struct {
	env     *connect.Env
	mon     *monc.Client
	peer    msgr.Peer
	obj     *objecter.Objecter
	barrier wire.Epoch // keeps a fenced MDS from writing after we have read

	restarted   []formerHolder
	needsAllPGs bool // operations do not wait long for OSDs that are down

	state *checkstate.State // of --state; may be nil
}

// Do implements walk.Objects.
func (s *objectStore) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	return s.DoOp(ctx, mds.ObjectOp{Obj: obj, Ops: ops})
}

func (s *objectStore) DoOp(ctx context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error) {
	return s.doUnlessStuck(ctx, op.Obj, op.Ops, objecter.Options{Barrier: s.barrier, FullTry: true, Keep: op.Keep, Snap: op.Snap, Other: op.Other})
}

// caller opens a separate connection, because the objecter does not carry listings.
func (s *objectStore) caller(ctx context.Context, o clustermap.OSD) (*msgr.Caller, error) {
	return msgr.DialCaller(ctx, s.env.Net, o.Addr, msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0), Cluster: s.peer.Cluster}, nil)
}
