package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/monbackup"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	monserver "github.com/capstan-fs/capstan/mon/server"
)

// RestoreOptions are the arguments of `capstan mon restore`.
type RestoreOptions struct {
	Backup  string
	Name    string   // of the monitor
	Data    string   // its data directory, which must be empty
	Maps    []string // copies of the maps of OSDs on other hosts, or directories that hold them
	Without []string // OSDs whose copies may be missing
	Force   bool     // readmit more holders of shards than a pool can spare
}

// RestoreMonitor fills a monitor's data directory from a backup and the OSDs' maps. It returns the
// restored state and the OSDs that it went without.
func RestoreMonitor(ctx context.Context, e *connect.Env, o RestoreOptions) (state mon.State, missing []string, err error) {
	source, err := encryption.SourceOf(e.Conf)
	if err != nil {
		return state, nil, err
	}
	if state, err = monbackup.Load(ctx, o.Backup, source); err != nil {
		return state, nil, err
	}
	e = new(*e)
	e.Net = auth.Restoring(e.Net, state.Keys)
	if err := checkRestore(ctx, e, o, state); err != nil {
		return state, nil, err
	}
	r := monbackup.NewRecovery(state)
	if err := collectMaps(ctx, e, o, r); err != nil {
		return state, nil, err
	}
	if state, err = r.State(o.Without); err != nil {
		return state, nil, err
	}
	if err := r.CheckShards(state.OSD); err != nil && !o.Force {
		return state, nil, err
	}
	if state.Keys != nil {
		// Running daemons ignore a list of keys that is not newer than theirs.
		keys := *state.Keys
		keys.Epoch = max(keys.Epoch+1, uint64(time.Now().UnixMicro()))
		state.Keys = &keys
	}
	dir, err := datadir.Claim(o.Data, state.OSD.Cluster, "mon", "mon."+o.Name)
	if err != nil {
		return state, nil, err
	}
	defer dir.Close()
	store, err := encryption.OpenStore(ctx, dir, source)
	if err != nil {
		return state, nil, err
	}
	// The mark comes first: after a crash, the monitor refuses to start a new cluster here.
	if err := errors.Join(datadir.MarkServed(dir), os.RemoveAll(dir.File("store.new"))); err != nil {
		return state, nil, err
	}
	if err := store.MakeDir(dir.File("store.new")); err != nil {
		return state, nil, err
	}
	if err := monserver.Restore(dir.File("store.new"), o.Name, state); err != nil {
		return state, nil, err
	}
	return state, r.Missing(), errors.Join(os.Rename(dir.File("store.new"), dir.File("store")), dir.Sync())
}

func checkRestore(ctx context.Context, e *connect.Env, o RestoreOptions, backup mon.State) error {
	if id := backup.OSD.Cluster; id != e.Conf.Cluster {
		return fmt.Errorf("%s is a backup of cluster %v, but the configuration names %v", o.Backup, id, e.Conf.Cluster)
	}
	if backup.Keys == nil && e.Conf.Secure() {
		return fmt.Errorf("%s predates the cluster's keys: use a newer backup, or remove the auth_ settings on all hosts and secure the cluster again", o.Backup)
	}
	if key := e.Conf.AuthDaemonKey; backup.Keys != nil && key != "" && !auth.SharesCA(key, backup.Keys) {
		return fmt.Errorf("%s and %s have different CAs: use a backup from after the last `capstan auth replace-ca`", o.Backup, e.Conf.Path)
	}
	var names []string
	addrs := slices.Clone(e.Monitors().Addrs())
	for _, m := range backup.Mon.Mons {
		names, addrs = append(names, m.Name), append(addrs, m.Addr)
	}
	if !slices.Contains(names, o.Name) {
		return fmt.Errorf("the backup has no mon.%s: choose one of %s with --name", o.Name, strings.Join(names, ", "))
	}
	slices.Sort(addrs)
	for _, addr := range slices.Compact(addrs) {
		if state, _ := health.AskMon(ctx, e, addr); state != health.MonSilent {
			return fmt.Errorf("a monitor is running at %s: stop all monitors first (while a majority has its data, a lost monitor needs no restore and rejoins from an empty directory)", addr)
		}
	}
	_, err := os.Stat(filepath.Join(o.Data, "store"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("%s holds a store: move the directory aside first", o.Data))
}

// collectMaps reads the named copies and those beside the monitor's directory, then asks OSDs.
func collectMaps(ctx context.Context, e *connect.Env, o RestoreOptions, r *monbackup.Recovery) error {
	add := func(path string) error {
		if fi, err := os.Stat(path); err == nil && fi.IsDir() {
			path = filepath.Join(path, mapfile.Name)
		}
		saved, err := mapfile.ReadCopy(path)
		if err != nil {
			return err
		}
		return r.Add(saved)
	}
	for _, path := range o.Maps {
		if err := add(path); err != nil {
			return err
		}
	}
	c := e.Admin(ctx, filepath.Dir(filepath.Clean(o.Data)))
	for name, socket := range c.Sockets {
		if !strings.HasPrefix(name, "osd.") {
			continue
		}
		if err := add(filepath.Dir(socket)); err != nil {
			e.Log.Warn().Err(err).Msg("no usable maps of " + name)
		}
	}
	return r.AskOSDs(ctx, *c)
}
