package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/base/spare"
	monserver "github.com/capstan-fs/capstan/mon/server"
)

// A monitor replaces a damaged store by joining the others anew (docs/internals/replication.md).

const monStoreDir = "store"

// checkMonStore is raftstore.Check, but also refuses a store that has lost everything: it would
// become another, new cluster.
func checkMonStore(d *datadir.Dir) (raftstore.Findings, error) {
	found, err := raftstore.Check(d.File(monStoreDir))
	if _, servedErr := os.Stat(d.File(datadir.ServedFile)); err == nil && found.Empty && servedErr == nil {
		err = fmt.Errorf("%s is %w: its log is gone or empty, but this monitor has served before", d.File(monStoreDir), raftstore.ErrDamaged)
	}
	return found, err
}

// replaceDamagedMonStore empties a damaged store, but only while the other monitors have a quorum.
// Otherwise it may be the best copy, and stays as it is.
func (d *Daemon) replaceDamagedMonStore(ctx context.Context, name string) (emptied bool, _ error) {
	found, err := checkMonStore(d.dir)
	damage := cmp.Or(err, found.Flaw)
	if !errors.Is(damage, raftstore.ErrDamaged) {
		return false, err
	}
	d.env.Log.Error().Err(damage).Msg("this monitor's store is damaged")
	if errors.Is(damage, raftstore.ErrStale) {
		if err := d.learnMonitorsFromWitness(ctx); err != nil {
			d.env.Log.Warn().Err(err).Msg("the monitor that has exposed the store leads to no quorum")
		}
	}
	if obstacle := d.checkOthersServe(ctx, name); obstacle != nil {
		if err == nil { // it can run with a flaw
			return false, nil
		}
		return false, fmt.Errorf("%w. It cannot be refilled: %w. If most monitors have lost their data, "+
			"move %s aside and rebuild it with `capstan mon restore`", damage, obstacle, d.dir.Path)
	}
	d.env.Log.Warn().Msg("setting the store aside, to refill it from the other monitors")
	if err := raftstore.SetAside(d.dir.File(monStoreDir), damage); err != nil {
		return false, fmt.Errorf("%w; set it aside: %w", damage, err)
	}
	if err := spare.Drop(d.dir.File(joinedFile)); err != nil {
		return true, err
	}
	return true, os.RemoveAll(d.dir.File(joinedFile)) // those monitors may have moved
}

// learnMonitorsFromWitness saves the cluster's monitors for this host, whose image may know none of them.
func (d *Daemon) learnMonitorsFromWitness(ctx context.Context) error {
	mark, err := raftstore.ReadStaleMark(d.dir.File(monStoreDir))
	if mark == nil {
		return err
	}
	m, err := d.env.DialMonitorsVia(ctx, mark.Witness)
	if err != nil {
		return err
	}
	m.Close()
	return nil
}

// checkOthersServe fails unless there is a quorum without this monitor, which does not listen yet.
func (d *Daemon) checkOthersServe(ctx context.Context, name string) error {
	if !hasOtherMonitors(d.env) {
		return errors.New("there is no other monitor")
	}
	_, err := askForMonitors(ctx, d.env, name)
	return err
}

// serveMonStore adds the admin commands, and restarts the monitor when a read finds damage.
func (d *Daemon) serveMonStore(run *monserver.Daemon) {
	dir := d.dir.File(monStoreDir)
	d.ShouldRestart = func(_ context.Context, err error) bool {
		// A server has to see the mark of a stale store first, for the sake of its other daemons.
		forServer := errors.Is(err, raftstore.ErrStale) && d.env.RaftListen != ""
		return errors.Is(err, raftstore.ErrDamaged) && !forServer
	}
	report, err := raftstore.Report(dir)
	if err != nil {
		report = err.Error()
	}
	var damage atomic.Pointer[string] // health must not wait for a disk that hangs
	damage.Store(&report)
	d.admin.Register("store", func(json.RawMessage) (any, error) {
		space, err := health.MeasureMonSpace(d.dir.Path, run.RaftState().DiskWrite)
		space.Damage = *damage.Load()
		return space, err
	})
	d.admin.Register("clear-bad-reads", func(json.RawMessage) (any, error) {
		if err := raftstore.ForgetDamage(dir); err != nil {
			return nil, err
		}
		return clearedReply{Deleted: *damage.Swap(new("")) != ""}, nil
	})
}

// clearedReply answers a monitor's admin command "clear-bad-reads".
type clearedReply struct {
	Deleted bool `json:"damaged_files_deleted"`
}
