package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// staleLeaderWait is how long monitors get to show the saved epoch: one that has just lost the
// leadership may still serve an older map.
const staleLeaderWait = 5 * time.Second

// mapKeeper stores each map before the core acts on it. The newest copy among all OSDs therefore
// names in-sync sets that hold every acknowledged write, which a restore of the monitors relies on.
type mapKeeper struct {
	d    *Daemon
	last mapfile.Copy
	file mapfile.Log
}

// checkMonitors loads the copy and compares the monitors' map with it.
func (k *mapKeeper) checkMonitors(ctx context.Context) error {
	d := k.d
	saved, err := mapfile.ReadCopy(d.cfg.MapsFile)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.log.Warn().Err(err).Msg("replacing the copy of the maps")
		}
		saved = mapfile.Copy{}
	}
	if saved.Owner.UUID != d.store.UUID() { // the store was replaced, and its history has ended with it
		saved = mapfile.Copy{}
	}
	m := d.mon.OSDMap()
	if o := m.OSDs[d.cfg.ID]; o.UUID == d.store.UUID() && o.Readmitted() && (saved.OSD == nil || o.ReadmittedFrom(saved.OSD.Seen())) {
		return d.disownHistory(ctx, m)
	}
	if saved.OSD == nil {
		return nil
	}
	k.last = saved
	d.savedAtStart = saved.OSD.Epoch
	wait, cancel := context.WithTimeout(ctx, staleLeaderWait)
	defer cancel()
	if _, err := d.mon.WaitOSDEpoch(wait, saved.OSD.Epoch); err != nil && ctx.Err() != nil {
		return err
	}
	return saved.CheckSuccessor(d.mon.OSDMap())
}

// disownHistory carries out `osd readmit` before the OSD boots. Until then the map asks for it, so the next
// start repeats it after a crash.
func (d *Daemon) disownHistory(ctx context.Context, m *clustermap.OSDMap) error {
	d.log.Warn().Msg("readmitted: giving up the writes of the other history, and having all replicas refilled")
	if err := osd.Disown(d.store, m, func(txns []*osd.Txn) error { return d.submitAll(ctx, txns) }); err != nil {
		return fmt.Errorf("give up the other history: %w", err)
	}
	if err := os.Remove(d.cfg.MapsFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// The core has had no map yet, so it has done nothing but load the logs.
	core, err := osd.Open(d.coreConfig(), d.store, now())
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.core = core
	return nil
}

// submitAll returns when the transactions are durable.
func (d *Daemon) submitAll(ctx context.Context, txns []*osd.Txn) (err error) {
	done := make(chan error, len(txns))
	for _, t := range txns {
		d.store.Submit(t, func(err error) { done <- err })
	}
	for range txns {
		err = cmp.Or(err, <-done)
	}
	return cmp.Or(err, ctx.Err())
}

// follow passes the monitors' maps to the core. It stores them on a goroutine of its own, so that
// a slow disk does not stall the connection to the monitors.
func (k *mapKeeper) follow() {
	d := k.d
	if d.cfg.MapsFile == "" {
		d.mon.OnMaps(func(m *clustermap.OSDMap, _ *clustermap.FSMap) { d.newMap(m) })
		return
	}
	k.file.Path = d.cfg.MapsFile
	newest := make(chan mapfile.Copy, 1)
	owner := wire.Member{ID: d.cfg.ID, UUID: d.store.UUID()}
	d.mon.OnMaps(func(m *clustermap.OSDMap, f *clustermap.FSMap) {
		select {
		case <-newest:
		default:
		}
		newest <- mapfile.Copy{Owner: owner, OSD: m, FS: f}
	})
	d.wg.Go(func() {
		for {
			select {
			case c := <-newest:
				if err := k.store(c); err != nil {
					d.fail(err)
					return
				}
				d.newMap(c.OSD)
			case <-d.ctx.Done():
				return
			}
		}
	})
}

// savedMaps returns the stored copy, for a restore of the monitors.
func (d *Daemon) savedMaps() ([]byte, error) {
	c, err := mapfile.ReadCopy(d.cfg.MapsFile)
	if err != nil {
		return nil, err
	}
	return c.Encode()
}

func (k *mapKeeper) store(c mapfile.Copy) error {
	if err := k.last.CheckSuccessor(c.OSD); err != nil {
		return err
	}
	k.last = c
	path := k.d.cfg.MapsFile
	_, err := k.file.Store(c)
	if err == nil {
		return nil
	}
	// On a full host the OSD must go on, so that files can be deleted. A restore notices a missing
	// copy, but it would trust an outdated one.
	switch removeErr := os.Remove(path); {
	case removeErr == nil:
		k.d.log.Warn().Err(err).Msg("no copy of the maps is kept for a restore of the monitors")
	case !errors.Is(removeErr, fs.ErrNotExist):
		return fmt.Errorf("copy of the maps: %w", errors.Join(err, removeErr))
	}
	return nil
}
