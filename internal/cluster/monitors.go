package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/atomicfile"
	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/monlist"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// joinedFile, in the directory of a monitor that was added, lists the monitors at its first start.
const joinedFile = "joined.json"

func (e *Env) monitors() monlist.List { return monlist.List{Conf: e.Conf, Log: e.Log} }

// DialMonitors opens a connection that follows the maps until it is closed.
func (e *Env) DialMonitors(ctx context.Context) (*monc.Client, error) {
	return e.dialMons(ctx, instance(wire.KindTool, 0))
}

// quorum returns the monitors that `name` starts with and its own address. Without monitors, an
// empty store creates a cluster, and a used one knows its peers by itself.
func (e *Env) quorum(ctx context.Context, name string, dir *DataDir) (mons []clustermap.MonInfo, addr string, err error) {
	c := e.Conf
	_, err = os.Stat(dir.File("store/raft.db"))
	empty := errors.Is(err, fs.ErrNotExist)
	configured := &clustermap.MonMap{}
	for i := range min(len(c.MonAddrs), len(c.MonRaftAddrs)) {
		configured.Mons = append(configured.Mons, clustermap.MonInfo{Name: conf.MonName(i), Addr: c.MonAddrs[i], RaftAddr: c.MonRaftAddrs[i]})
	}
	_, listed := configured.ByName(name)
	learned := &clustermap.MonMap{Mons: e.monitors().Learned()}

	switch joined, err := os.ReadFile(dir.File(joinedFile)); {
	case err == nil:
		if err := json.Unmarshal(joined, &mons); err != nil {
			return nil, "", fmt.Errorf("%s: %w", dir.File(joinedFile), err)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, "", err
	case listed && len(c.MonAddrs) > 1 && (!empty || !e.JoinOnly):
		mons = configured.Mons
	case empty && (e.JoinOnly || len(c.MonAddrs) > 1 || len(learned.Mons) > 1):
		if mons, err = e.monitorsToJoin(ctx, name, dir); err != nil {
			return nil, "", err
		}
	case len(c.MonAddrs) == 0:
		return nil, cmp.Or(c.MonListen, "127.0.0.1:0"), nil
	default:
		return nil, cmp.Or(c.MonListen, c.MonAddrs[0]), nil
	}
	self, _ := (&clustermap.MonMap{Mons: mons}).ByName(name)
	return mons, self.Addr, nil
}

// monitorsToJoin asks the running cluster, and saves the answer for starts without a quorum.
func (e *Env) monitorsToJoin(ctx context.Context, name string, dir *DataDir) ([]clustermap.MonInfo, error) {
	m, err := e.DialMonitors(ctx)
	if err != nil {
		return nil, fmt.Errorf("mon.%s can only join a running cluster (a new cluster's monitors are a, b, c of mon_addrs and mon_raft_addrs): %w", name, err)
	}
	defer m.Close()
	current := m.MonMap()
	if _, ok := current.ByName(name); !ok {
		return nil, fmt.Errorf("there is no mon.%s: add it with `capstan mon add %[1]s HOST`", name)
	}
	if len(current.Mons) == 1 {
		return nil, fmt.Errorf("mon.%s is already running at %s", name, current.Mons[0].Addr)
	}
	b, err := json.Marshal(current.Mons)
	if err != nil {
		return nil, err
	}
	return current.Mons, atomicfile.Write(dir.File(joinedFile), b, 0o644)
}

// monitorRemoved reports whether `mon rm` has removed one of a dev cluster's monitors.
func (d *Dev) monitorRemoved(name string) bool {
	learned := monlist.List{Conf: d.Conf}.Learned()
	return learned != nil && !slices.ContainsFunc(learned, func(in clustermap.MonInfo) bool { return in.Name == name })
}
