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
	"path"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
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
	Warn     func(string) // may be nil

	Path        string // the directory to check, from the file system's root; "": everything
	MemoryBytes int64  // 0: no limit
	StateDir    string // lets a check of everything resume; "": none
}

// fsckRank is the rank that holds the root. The other ranks are checked along with it.
const fsckRank wire.Rank = 0

// Fsck checks the file system's consistency from its objects. Ranks may run during a check, and beside
// the repair of damaged ranks, but not during another repair or an undo. An undo returns the number of reverted changes and no report.
func Fsck(ctx context.Context, e *connect.Env, opt FsckOptions) (rep *walk.Report, undone int, err error) {
	if id := clientKey(e); id != nil { // refused reads would pass for damage
		return nil, 0, fmt.Errorf("permission denied: fsck takes a key with the role admin, and %q is a client key", id.Name)
	}
	if opt.Path != "" && (opt.Repair || opt.Undo != "") {
		return nil, 0, errors.New("--repair and --undo take no path: a repair must see the whole file system")
	}
	if opt.StateDir != "" && (opt.Repair || opt.Undo != "" || path.Clean("/"+opt.Path) != "/") {
		return nil, 0, errors.New("--state is only for a check of the whole file system: a repair or a subtree is always read afresh")
	}
	s, p, err := openStore(ctx, e)
	if err != nil {
		return nil, 0, err
	}
	defer s.close()
	m, peer := s.mon, s.peer
	p.MemoryBytes = opt.MemoryBytes
	if opt.Repair && p.Live {
		p.Down = damagedRanks(m.FSMap())
	}
	down := func() error {
		fs := m.FSMap()
		for _, r := range slices.Sorted(maps.Keys(fs.Ranks)) {
			if in := fs.Ranks[r]; held(in.State) && (len(p.Down) == 0 || slices.Contains(p.Down, r)) {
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
		if err := cmp.Or(down(), refuseUnconfirmed(m.OSDMap())); err != nil {
			return nil, 0, err
		}
		rep, err = walk.Repair(ctx, s, p, walk.RepairOptions{Cluster: peer.Cluster.String(), UndoPath: opt.UndoPath, Allowed: down, Progress: opt.Progress,
			Losses: m.OSDMap().Losses})
		if errors.Is(err, walk.ErrRanksRun) {
			err = fmt.Errorf("%w; stop all metadata daemons, and run the repair again", err)
		}
		if err == nil {
			err = s.markAfterRepair(ctx, p, rep, opt.Progress)
		}
		if err == nil {
			err = clearDamaged(ctx, m, rep)
		}
	default:
		rep, err = s.check(ctx, p, opt)
		if osd, awaited := firstAwaited(m.OSDMap()); awaited && err == nil && opt.Warn != nil {
			opt.Warn(fmt.Sprintf("osd.%d may have newer data than the running OSDs, so files that this check calls lost or "+
				"damaged may be whole. Remove none before you have ended the warning PG_UNCONFIRMED of `capstan health`", osd))
		}
	}
	if errors.Is(err, fsck.ErrMemory) {
		err = fmt.Errorf("%w: raise --memory, or check one subtree at a time", err)
	}
	return rep, 0, err
}

// refuseUnconfirmed keeps a repair from making healthy PGs fit one that may run on an older disk.
func refuseUnconfirmed(m *clustermap.OSDMap) error {
	osd, awaited := firstAwaited(m)
	if !awaited {
		return nil
	}
	return fmt.Errorf("osd.%d may have newer data than the running OSDs, which a repair could destroy: end the warning "+
		"PG_UNCONFIRMED of `capstan health` first", osd)
}

func firstAwaited(m *clustermap.OSDMap) (osd wire.OSDID, found bool) {
	awaited := slices.Sorted(maps.Keys(m.AwaitingPGs()))
	if len(awaited) == 0 {
		return 0, false
	}
	return awaited[0], true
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
		AddedPools: fs.AddedPools, Snapshots: fs.Snapshots, Live: held(in.State), Now: wire.TimeOf(time.Now())}
	for _, r := range slices.Sorted(maps.Keys(fs.Ranks)) {
		if fs.Ranks[r].Rejected == clustermap.RejectedMetadata {
			p.Revived = append(p.Revived, r)
		}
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

// clearDamaged lets daemons take the ranks whose journals were replaced, if the repair allows it.
func clearDamaged(ctx context.Context, m *monc.Client, rep *walk.Report) error {
	for _, rank := range rep.Salvaged {
		if !rep.Startable() || m.FSMap().Ranks[rank].State != clustermap.RankDamaged {
			continue
		}
		if _, err := connect.MonCommand(ctx, m, "fs", "repaired", fmt.Sprint(int(rank))); err != nil {
			return fmt.Errorf("the journal is repaired, but `capstan fs repaired %d` failed: %w", rank, err)
		}
	}
	return nil
}

// damagedRanks are those that the monitors give to no daemon.
func damagedRanks(fs *clustermap.FSMap) []wire.Rank {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(fs.Ranks)), func(r wire.Rank) bool { return fs.Ranks[r].State != clustermap.RankDamaged })
}

// held reports whether a daemon works on the rank, or may begin to.
func held(s clustermap.RankState) bool {
	return s != clustermap.RankStopped && s != clustermap.RankFailed && s != clustermap.RankDamaged && s != clustermap.RankNone
}
