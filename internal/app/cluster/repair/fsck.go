// Package repair implements the commands that check, recover or remove stored data: fsck, scrub, PG
// revival, monitor restore, OSD drain and pool removal.
package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// FsckOptions selects a check, a repair or an undo.
type FsckOptions struct {
	Repair   bool
	UndoPath string // of a repair
	Undo     string // undo log to apply; nothing else is done
	Progress walk.Progress

	Path        string // the directory to check, from the file system's root; "": everything
	MemoryBytes int64  // 0: no limit
}

// fsckRank is the rank that holds the root. The other ranks are checked along with it.
const fsckRank wire.Rank = 0

// Fsck checks the file system's consistency from its objects. Ranks may run during a check, but not
// during a repair or undo. An undo returns the number of reverted changes and no report.
func Fsck(ctx context.Context, e *connect.Env, opt FsckOptions) (rep *walk.Report, undone int, err error) {
	if id := clientKey(e); id != nil { // refused reads would pass for damage
		return nil, 0, fmt.Errorf("permission denied: fsck takes a key with the role admin, and %q is a client key", id.Name)
	}
	if opt.Path != "" && (opt.Repair || opt.Undo != "") {
		return nil, 0, errors.New("--repair and --undo take no path: a repair must see the whole file system")
	}
	s, p, err := openStore(ctx, e)
	if err != nil {
		return nil, 0, err
	}
	defer s.close()
	m, peer := s.mon, s.peer
	p.MemoryBytes = opt.MemoryBytes
	down := func() error {
		fs := m.FSMap()
		for _, r := range slices.Sorted(maps.Keys(fs.Ranks)) {
			if in := fs.Ranks[r]; held(in.State) {
				return fmt.Errorf("mds.%s holds rank %d (%v): unmount, stop the metadata daemons, then repair", in.Daemon.Name, r, in.State)
			}
		}
		return nil
	}
	switch {
	case opt.Undo != "":
		f, err := os.Open(opt.Undo)
		if err != nil {
			return nil, 0, err
		}
		defer func() { _ = f.Close() }()
		if err := down(); err != nil {
			return nil, 0, err
		}
		undone, err = walk.Undo(ctx, s, p, peer.Cluster.String(), f)
		return nil, undone, err
	case opt.Repair:
		if err := down(); err != nil {
			return nil, 0, err
		}
		rep, err = walk.Repair(ctx, s, p, walk.RepairOptions{Cluster: peer.Cluster.String(), UndoPath: opt.UndoPath, Allowed: down, Progress: opt.Progress})
		if err == nil {
			err = clearDamaged(ctx, m, rep)
		}
	default:
		rep, err = walk.CheckSubtree(ctx, s, p, cmp.Or(opt.Path, "/"), opt.Progress)
	}
	if errors.Is(err, fsck.ErrMemory) {
		err = fmt.Errorf("%w: raise --memory, or check one subtree at a time", err)
	}
	return rep, 0, err
}

// clientKey returns the identity of e if it is that of a client key.
func clientKey(e *connect.Env) *wire.Identity {
	if id := auth.IdentityOf(e.Net); id != nil && id.Role == wire.RoleClient {
		return id
	}
	return nil
}

// openStore connects to the cluster, and describes its file system.
func openStore(ctx context.Context, e *connect.Env) (*objectStore, fsck.Params, error) {
	self := connect.NewInstance(wire.KindTool, 0)
	m, err := e.DialMonitorsAs(ctx, self)
	if err != nil {
		return nil, fsck.Params{}, err
	}
	peer := msgr.Peer{Instance: self, Cluster: m.OSDMap().Cluster}
	s := &objectStore{env: e, mon: m, peer: peer, obj: objecter.New(objecter.Config{Net: e.Net, Maps: m, Self: peer, Log: e.Log})}
	fs := m.FSMap()
	in, ok := fs.Ranks[fsckRank]
	if !ok || !in.Created {
		s.close()
		return nil, fsck.Params{}, errors.New("there is no file system yet: no metadata daemon has made one")
	}
	s.barrier = in.FencedAt
	p := fsck.Params{Rank: fsckRank, MetaPool: fs.MetaPool, DataPool: fs.DataPool, ObjectSize: uint32(e.Conf.ObjectSize), InoRanges: in.InoRanges,
		AddedPools: fs.AddedPools, Live: held(in.State), Now: wire.TimeOf(time.Now())}
	for _, r := range slices.Sorted(maps.Keys(fs.Ranks)) {
		if o := fs.Ranks[r]; r != fsckRank && o.Created {
			p.Others = append(p.Others, fsck.Other{Rank: r, InoRanges: o.InoRanges})
			p.Live = p.Live || held(o.State)
			s.barrier = max(s.barrier, o.FencedAt)
		}
	}
	return s, p, nil
}

func (s *objectStore) close() {
	s.obj.Close()
	s.mon.Close()
}

// clearDamaged lets daemons take the ranks whose journals were replaced, if nothing is left to repair.
func clearDamaged(ctx context.Context, m *monc.Client, rep *walk.Report) error {
	for _, rank := range rep.Salvaged {
		if rep.Exit() == walk.ExitLeft || m.FSMap().Ranks[rank].State != clustermap.RankDamaged {
			continue
		}
		if _, err := connect.MonCommand(ctx, m, "fs", "repaired", fmt.Sprint(int(rank))); err != nil {
			return fmt.Errorf("the journal is repaired, but `capstan fs repaired %d` failed: %w", rank, err)
		}
	}
	return nil
}

// held reports whether a daemon works on the rank, or may begin to.
func held(s clustermap.RankState) bool {
	return s != clustermap.RankStopped && s != clustermap.RankFailed && s != clustermap.RankDamaged && s != clustermap.RankNone
}

// objectStore is walk.Objects over the OSDs.
type objectStore struct {
	env     *connect.Env
	mon     *monc.Client
	peer    msgr.Peer
	obj     *objecter.Objecter
	barrier wire.Epoch // keeps a fenced MDS from writing after we have read
}

// Do implements walk.Objects.
func (s *objectStore) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	return s.DoOp(ctx, mds.ObjectOp{Obj: obj, Ops: ops})
}

func (s *objectStore) DoOp(ctx context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error) {
	r, err := s.obj.Do(ctx, op.Obj, op.Ops, objecter.Options{Barrier: s.barrier, FullTry: true, Keep: op.Keep, Snap: op.Snap, Other: op.Other})
	return r.Errno, r.Ops, err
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
			got, err := s.page(ctx, id, after)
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

func (s *objectStore) page(ctx context.Context, id wire.PGID, after string) (*wire.PGListed, error) {
	cfg, _ := s.mon.OSDMap().Config(id)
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
	r, _, err := c.Call(ctx, &wire.PGList{PG: id, After: after, Max: listPage})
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
