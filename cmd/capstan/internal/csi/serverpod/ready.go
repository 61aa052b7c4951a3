package serverpod

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/wire"
)

// caughtUpFile exists in a server's directory once it has caught up since its start.
const caughtUpFile = "caught-up"

// Ready fails while this server is a reason why no other may stop. Kubernetes drains the node of an
// unready server only if all others are ready, so a failure must not make those unready too.
//
// A server is ready when it has caught up since its start, its monitor is in the quorum, and none of
// its OSDs is down while PGs lack replicas. Refilling the PGs of another server's failed disk does not
// make it unready.
func Ready(ctx context.Context, env *connect.Env) error {
	dir := filepath.Dir(env.Conf.Path)
	name, err := node.NameIn(dir)
	if err != nil {
		return err
	}
	mons, err := env.DialMonitors(ctx)
	if err != nil {
		return err
	}
	defer mons.Close()
	if own, has := mons.MonMap().ByName(name); has {
		if state, why := health.AskMon(ctx, env, own.Addr); state != health.MonLeads && state != health.MonFollows {
			return fmt.Errorf("mon.%s is not in the quorum: %s", name, why)
		}
	}
	v := view{server: name, osds: mons.OSDMap(), fs: mons.FSMap()}
	if err := v.checkDisks(); err != nil {
		return err
	}
	mark := filepath.Join(dir, caughtUpFile)
	if _, err := os.Stat(mark); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	planned, err := connect.Maintenance(ctx, mons)
	if err != nil {
		return err
	}
	for _, work := range planned {
		v.mdsStopped = v.mdsStopped || work.Server == name && work.MDSStopped
	}
	if err := v.checkCaughtUp(); err != nil {
		return err
	}
	return os.WriteFile(mark, nil, 0o644)
}

// forgetCaughtUp makes Ready wait until a starting server has caught up.
func forgetCaughtUp(dir string) error {
	if err := os.Remove(filepath.Join(dir, caughtUpFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// view is the cluster as one server sees it.
type view struct {
	server string
	osds   *clustermap.OSDMap
	fs     *clustermap.FSMap

	mdsStopped bool // by an administrator
}

func (v view) ownOSDs() []wire.OSDID {
	return slices.DeleteFunc(v.osds.OSDIDs(), func(id wire.OSDID) bool {
		host, _ := v.osds.Crush.Parent(int32(id))
		return host.Name != v.server
	})
}

// replicas returns the OSDs that are up and in sync for a PG, and whether they are too few.
func (v view) replicas(pg wire.PGID) (ids []wire.OSDID, degraded bool) {
	for _, m := range v.osds.PGs[pg].InSync {
		if v.osds.IsUp(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids, len(ids) < v.osds.Pools[pg.Pool].Size
}

func (v view) checkDisks() error {
	for _, id := range v.ownOSDs() {
		if v.osds.OSDs[id].Up {
			continue
		}
		if v.osds.OSDs[id].In {
			return fmt.Errorf("osd.%d is down", id)
		}
		for pg := range v.osds.PGs {
			if _, degraded := v.replicas(pg); degraded {
				return fmt.Errorf("osd.%d is down, and PGs lack replicas", id)
			}
		}
	}
	return nil
}

func (v view) checkCaughtUp() error {
	own := v.ownOSDs()
	if len(own) == 0 || len(v.osds.PGs) == 0 {
		return errors.New("no OSD of this server has started")
	}
	behind := 0
	for pg := range v.osds.PGs {
		have, degraded := v.replicas(pg)
		if degraded && slices.ContainsFunc(v.osds.Wanted(pg), func(id wire.OSDID) bool {
			return slices.Contains(own, id) && !slices.Contains(have, id)
		}) {
			behind++
		}
	}
	if behind > 0 {
		return fmt.Errorf("%d PGs wait for a replica on this server", behind)
	}
	return v.checkRanks()
}

func (v view) checkRanks() error {
	if v.fs.Ranks[0].State != clustermap.RankActive {
		return errors.New("rank 0 is not active")
	}
	own := func(d clustermap.DaemonInfo) bool { return strings.TrimPrefix(d.Name, "mds.") == v.server }
	registered := false
	for rank, info := range v.fs.Ranks {
		if info.State >= clustermap.RankCreating && info.State < clustermap.RankActive {
			return fmt.Errorf("rank %d is in state %s", rank, info.State)
		}
		registered = registered || own(info.Daemon)
	}
	for _, d := range v.fs.Standbys {
		registered = registered || own(d)
	}
	if !registered && !v.mdsStopped {
		return errors.New("the MDS of this server has not started")
	}
	return nil
}
