package connect

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// quorumTimeout is how long a tool waits for the monitors when local daemons can answer instead.
const quorumTimeout = 2 * time.Second

// Admin returns a client for the cluster's daemons. It uses the sockets of those whose data
// directories are in dir, which may be empty.
func (e *Env) Admin(ctx context.Context, dir string) *adminc.Client {
	c := localAdmin(dir, e.Conf.Cluster)
	c.Net = e.Net
	c.MonCommand = e.MonCommand
	id := auth.IdentityOf(e.Net)
	c.ClientKey = id != nil && id.Role == wire.RoleClient
	c.Maps = sync.OnceValue(func() adminc.Maps {
		if len(c.Sockets) == 0 {
			return e.fetchMaps(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
		defer cancel()
		return e.fetchMaps(ctx)
	})
	return c
}

// LocalAdmin returns a client for the daemons in dir alone. The error noConf says why the cluster
// cannot be asked, and is returned if dir has no daemons.
func LocalAdmin(dir string, noConf error) (*adminc.Client, error) {
	c := localAdmin(dir, wire.UUID{})
	if len(c.Sockets) == 0 || errors.Is(noConf, conf.ErrLocked) { // then the sockets are from before a reboot
		return nil, noConf
	}
	c.Maps = func() adminc.Maps { return adminc.Maps{Err: noConf} }
	return c, nil
}

// localAdmin finds the daemons of a cluster in dir. A zero cluster is that of the first daemon.
func localAdmin(dir string, cluster wire.UUID) *adminc.Client {
	c := &adminc.Client{Dir: dir, Sockets: map[string]string{}, Self: msgr.Peer{Instance: NewInstance(wire.KindTool, 0), Cluster: cluster}}
	entries, _ := os.ReadDir(dir) // without them, every daemon is asked over the network
	for _, entry := range entries {
		role, _, _ := strings.Cut(entry.Name(), ".")
		if role != "mon" && role != "osd" && role != "mds" {
			continue // it could be a mount that hangs
		}
		meta, err := datadir.ReadMeta(filepath.Join(dir, entry.Name()))
		if err != nil {
			continue
		}
		if id, err := conf.ParseUUID(meta.Cluster); err == nil && (c.Self.Cluster.IsZero() || id == c.Self.Cluster) {
			c.Self.Cluster = id
			c.Sockets[meta.Name] = filepath.Join(dir, entry.Name(), admin.SocketName)
		}
	}
	return c
}

func (e *Env) fetchMaps(ctx context.Context) adminc.Maps {
	m, err := e.DialMonitorsAs(ctx, NewInstance(wire.KindTool, 0))
	if err != nil {
		maps := adminc.Maps{Err: err}
		for _, addr := range e.Monitors().Addrs() {
			name := addr // only a configuration with Raft addresses implies names
			if i := slices.Index(e.Conf.MonAddrs, addr); i >= 0 && len(e.Conf.MonRaftAddrs) > 0 {
				name = conf.MonName(i)
			}
			maps.Mons = append(maps.Mons, clustermap.MonInfo{Name: name, Addr: addr})
		}
		return maps
	}
	defer m.Close()
	return adminc.Maps{OSD: m.OSDMap(), FS: m.FSMap(), Mons: m.MonMap().Mons}
}

// ClusterID returns the UUID of the cluster that c talks to.
func ClusterID(c *adminc.Client) string {
	if c.Self.Cluster.IsZero() && c.Maps().Err == nil {
		return c.Maps().OSD.Cluster.String()
	}
	return c.Self.Cluster.String()
}

// DaemonsNotChecked is the note of a report that was made with a client key.
const DaemonsNotChecked = "daemon checks need an admin key"
