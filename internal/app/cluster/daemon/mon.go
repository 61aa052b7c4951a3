package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

// joinedFile, in the directory of a monitor that was added, lists the monitors at its first start.
const joinedFile = "joined.json"

// quorum returns the monitors that `name` starts with and its own address. Without monitors, an
// empty store creates a cluster, and a used one knows its peers by itself.
func quorum(ctx context.Context, e *connect.Env, name string, dir *datadir.Dir) (mons []clustermap.MonInfo, addr string, err error) {
	c := e.Conf
	_, err = os.Stat(dir.File("store/raft.db"))
	empty := errors.Is(err, fs.ErrNotExist)
	configured := &clustermap.MonMap{}
	for i := range min(len(c.MonAddrs), len(c.MonRaftAddrs)) {
		configured.Mons = append(configured.Mons, clustermap.MonInfo{Name: conf.MonName(i), Addr: c.MonAddrs[i], RaftAddr: c.MonRaftAddrs[i]})
	}
	_, listed := configured.ByName(name)

	switch joined, err := os.ReadFile(dir.File(joinedFile)); {
	case err == nil:
		if err := json.Unmarshal(joined, &mons); err != nil {
			return nil, "", fmt.Errorf("%s: %w", dir.File(joinedFile), err)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, "", err
	case listed && len(c.MonAddrs) > 1 && (!empty || !e.JoinOnly):
		mons = configured.Mons
	case empty && hasOtherMonitors(e):
		if mons, err = monitorsToJoin(ctx, e, name, dir); err != nil {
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

func hasOtherMonitors(e *connect.Env) bool {
	return e.JoinOnly || len(e.Conf.MonAddrs) > 1 || len(e.Monitors().Learned()) > 1
}

// askForMonitors returns those of the running cluster, which must expect `name`.
func askForMonitors(ctx context.Context, e *connect.Env, name string) ([]clustermap.MonInfo, error) {
	m, err := e.DialMonitors(ctx)
	if err != nil {
		return nil, fmt.Errorf("mon.%s can only join a running cluster (a new cluster's monitors are a, b, c of mon_addrs and mon_raft_addrs): %w", name, err)
	}
	defer m.Close()
	current := m.MonMap()
	if _, ok := current.ByName(name); !ok {
		return nil, fmt.Errorf("there is no mon.%s: add it with `capstan mon add %[1]s HOST`", printable.Word(name))
	}
	if len(current.Mons) == 1 {
		return nil, fmt.Errorf("mon.%s is already running at %s", name, current.Mons[0].Addr)
	}
	return current.Mons, nil
}

// monitorsToJoin asks the running cluster, and saves the answer for starts without a quorum.
func monitorsToJoin(ctx context.Context, e *connect.Env, name string, dir *datadir.Dir) ([]clustermap.MonInfo, error) {
	mons, err := askForMonitors(ctx, e, name)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(mons)
	if err != nil {
		return nil, err
	}
	if err := atomicfile.Write(dir.File(joinedFile), b, 0o644); err != nil {
		return nil, err
	}
	return mons, spare.Keep(dir.File(joinedFile))
}

// StartMon starts a monitor on its directory. A non-empty listen overrides the configured address.
// With an empty directory the monitor creates the cluster or joins it.
func StartMon(ctx context.Context, e *connect.Env, name, dir, listen string) (*Daemon, error) {
	d, err := startMon(ctx, e, name, dir, listen)
	if errors.Is(err, raftstore.ErrStale) && e.RaftListen == "" { // the others may just have exposed it
		return startMon(ctx, e, name, dir, listen)
	}
	return d, err
}

func startMon(ctx context.Context, e *connect.Env, name, dir, listen string) (*Daemon, error) {
	return start(ctx, e, dir, "mon", "mon."+name, func(d *Daemon) error {
		if err := d.openMonStore(ctx); err != nil {
			return err
		}
		if err := spare.Mend(d.dir.File(joinedFile), func(b []byte) error { return json.Unmarshal(b, new([]any)) }); err != nil {
			return err
		}
		emptied, err := d.replaceDamagedMonStore(ctx, name)
		if err != nil {
			return err
		}
		mons, at, err := quorum(ctx, e, name, d.dir)
		if err != nil {
			return err
		}
		if listen == "" {
			listen = at
		}
		for i := range mons {
			if mons[i].Name == name && e.RaftListen != "" {
				mons[i].Addr, mons[i].RaftAddr = listen, e.RaftListen
			}
		}
		if emptied && len(mons) < 2 { // alone, it would create a new cluster
			return errors.New("the store was set aside, and no other monitor is known: start it with --join")
		}
		run, err := monserver.Start(ctx, monserver.Config{
			Admin: d.admin, RaftAddr: e.RaftListen, KnownAddrs: e.Monitors().Addrs(),
			Net: e.Net, Dir: d.dir.File(monStoreDir), Name: name, Addr: listen, Cluster: e.Conf.Cluster, Mons: mons, RaftTimeout: e.Conf.MonElection,
			Instance: connect.NewInstance(wire.KindMon, 0), Size: e.Conf.PoolSize, MinSize: e.Conf.MinSize(),
			MetaPGs: uint32(e.Conf.PGNumMeta), DataPGs: uint32(e.Conf.PGNumData),
			KeySeed:      filepath.Join(encryption.PrivateDir(filepath.Join(dir, "..")), auth.SeedFile),
			CertLifetime: e.Conf.AuthCertLifetime, AdmitServer: d.admitServer,
			Settings: monSettings(e.Conf), RequireLevel: d.dir.RequireLevel, Log: e.Log.With().Str("daemon", "mon."+name).Logger(),
		})
		if err != nil {
			setting := "mon_listen"
			if e.RaftListen != "" { // a server runs it
				setting = "address with `capstan server set-address`"
			}
			return explainStartError("mon."+name, listen, setting, err)
		}
		stopReaper, source := startReaper(e, run)
		d.Addr, d.Failed = run.Addr(), run.Failed()
		d.close = func() error {
			stopReaper()
			if err := run.HandOver(); err != nil {
				e.Log.Info().Err(err).Msg("the others will hold an election")
			}
			return run.Close()
		}
		d.admin.Register("maps", func(json.RawMessage) (any, error) {
			s := run.State()
			return mapsReply{Leading: run.Leading(), OSD: s.OSD.Epoch, FS: s.FS.Epoch}, nil
		})
		d.admin.Register("quorum", func(json.RawMessage) (any, error) {
			return quorumReply{Member: run.Member(), Leader: run.Leader(), Members: run.Quorum()}, nil
		})
		d.serveMonStore(run)
		d.admin.Register("raft", func(json.RawMessage) (any, error) { return run.RaftState(), nil })
		d.admin.Register("backup", func(json.RawMessage) (any, error) {
			index, state, err := run.StateForBackup()
			if err != nil {
				return nil, err
			}
			return d.backup(ctx, index, state)
		})
		d.source = source
		d.followSettings(run.ClusterSettings, func(c *conf.Config) { run.Tune(monSettings(c)) })
		if err := run.WaitQuorum(ctx); err != nil {
			return err
		}
		return datadir.MarkServed(d.dir)
	})
}

func monSettings(c *conf.Config) mon.Settings {
	settings := mon.Defaults()
	// Failure reports from peers count after DownGrace. Without such reports, an OSD may miss
	// two of the messages that it sends every second.
	settings.OSDSilence = int64(max(c.DownGrace, 3*time.Second))
	settings.MDSLease = int64(c.RankLease())
	settings.DropGrace, settings.OutAfter, settings.BalanceWait = int64(c.DropGrace), int64(c.OutAfter), int64(c.BalanceEvery)
	settings.DropEnded = settings.DropGrace <= mon.Defaults().DropGrace // a longer one is meant to cover restarts
	settings.NoQuarantine = c.Quarantine == "warn"
	return settings
}

// startReaper deletes removed volumes in the background, and logs health warnings. It returns the
// monitor's metrics, which include those warnings.
func startReaper(e *connect.Env, run *monserver.Daemon) (stop func(), source metrics.Source) {
	env := *e
	env.Conf = new(*e.Conf)
	env.Conf.MonAddrs = append([]string{run.Addr()}, e.Conf.MonAddrs...)
	ctx, cancel := context.WithCancel(context.Background())
	gauges := &healthGauges{fetch: func(ctx context.Context) (*health.Status, error) { return health.FetchStatus(ctx, &env) }}
	var wg sync.WaitGroup
	wg.Go(func() { volume.Reap(ctx, &env, run) })
	wg.Go(func() { logMapWarnings(ctx, &env, run) })
	wg.Go(func() { logDaemonWarnings(ctx, &env, run, gauges) })
	return func() {
		cancel()
		wg.Wait()
	}, monMetrics(ctx, run, gauges)
}

// mapsReply answers the admin command "maps".
type mapsReply struct {
	FS      wire.Epoch `json:"fs"`
	Leading bool       `json:"leading"`
	OSD     wire.Epoch `json:"osd"`
}

// quorumReply answers the admin command "quorum".
type quorumReply struct {
	Leader  string                   `json:"leader"`
	Member  string                   `json:"member"`
	Members []monserver.QuorumMember `json:"members"`
}
