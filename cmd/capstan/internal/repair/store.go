package repair

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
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
}

// Do implements walk.Objects.
func (s *objectStore) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	return s.DoOp(ctx, mds.ObjectOp{Obj: obj, Ops: ops})
}

func (s *objectStore) DoOp(ctx context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error) {
	return s.doUnlessStuck(ctx, op.Obj, op.Ops, objecter.Options{Barrier: s.barrier, FullTry: true, Keep: op.Keep, Snap: op.Snap, Other: op.Other})
}

const (
	listPage    = 4096
	listRetries = 100 // of a PG that has no active primary at the moment
	listPause   = 200 * time.Millisecond
)

// listing is a position in a PG: the last name listed, and the pool's PG count at that time.
type listing struct {
	id    wire.PGID
	after string
	pgNum uint32
}

// List implements walk.Objects by asking each PG's primary. If a PG splits meanwhile, its children
// are listed from the position reached.
func (s *objectStore) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	return s.list(ctx, pool, false, each)
}

// ListDamaged implements walk.DamagedObjects.
func (s *objectStore) ListDamaged(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	return s.list(ctx, pool, true, each)
}

func (s *objectStore) list(ctx context.Context, pool uint32, ifDamaged bool, each func([]wire.PGObject, int, int)) error {
	var pgs []listing
	m := s.mon.OSDMap()
	for _, id := range m.PGIDs() {
		if id.Pool == pool {
			pgs = append(pgs, listing{id: id, pgNum: m.Pools[pool].PGNum})
		}
	}
	for i := 0; i < len(pgs); i++ {
		id, after, n := pgs[i].id, pgs[i].after, pgs[i].pgNum
		for try := 0; ; {
			got, err := s.page(ctx, &wire.PGList{PG: id, After: after, Max: listPage, IfDamaged: ifDamaged})
			if err == nil && got.PGNum < n {
				err = fmt.Errorf("its primary has not heard of %d PGs", n)
			}
			if err != nil {
				if try++; try > listRetries || ctx.Err() != nil {
					return errors.Join(fmt.Errorf("list the objects of pg %v: %w", id, err), ctx.Err())
				}
				select {
				case <-time.After(listPause):
				case <-ctx.Done():
				}
				continue
			}
			for _, part := range clustermap.SplitInto(id, n, got.PGNum) {
				pgs = append(pgs, listing{part, after, got.PGNum})
			}
			n = got.PGNum
			each(got.Objects, i+1, len(pgs))
			if !got.More || len(got.Objects) == 0 {
				break
			}
			after = got.Objects[len(got.Objects)-1].Name
		}
	}
	return nil
}

func (s *objectStore) page(ctx context.Context, ask *wire.PGList) (*wire.PGListed, error) {
	cfg, _ := s.mon.OSDMap().Config(ask.PG)
	o, ok := s.mon.OSDMap().OSD(cfg.Primary)
	if !ok || !o.Up {
		return nil, errors.New("it has no primary now")
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	c, err := s.caller(ctx, o)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	r, _, err := c.Call(ctx, ask)
	if err != nil {
		return nil, err
	}
	l, ok := r.(*wire.PGListed)
	if !ok {
		return nil, fmt.Errorf("osd.%d answers %v", o.ID, r.WireType())
	}
	if l.Errno != 0 {
		return nil, fmt.Errorf("osd.%d is not its active primary", o.ID)
	}
	return l, nil
}

// caller opens a separate connection, because the objecter does not carry listings.
func (s *objectStore) caller(ctx context.Context, o clustermap.OSD) (*msgr.Caller, error) {
	return msgr.DialCaller(ctx, s.env.Net, o.Addr, msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0), Cluster: s.peer.Cluster}, nil)
}
