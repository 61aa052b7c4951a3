package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// An OSD is converted in two lives of one process. The first stops, checks once more that the cluster
// can spare its store, and gives that up. The second erases it, and boots with an empty, encrypted one.

var errConverting = errors.New("its plain store is to be replaced by an encrypted one")

const (
	replyTime      = 200 * time.Millisecond // for the answer to leave before the OSD stops
	confirmTimeout = 15 * time.Second
)

// encryptOSD lets the running OSD be converted, and closes its encrypted disk when it stops.
func (d *Daemon) encryptOSD(ctx context.Context, run *osdserver.Daemon) {
	device := run.StoreState().Device
	d.encryption.SetDevice(device)
	asked, closed, failed := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	ask := sync.OnceFunc(func() { close(asked) })
	d.admin.Register(encryption.CommandConvert, func(json.RawMessage) (any, error) {
		if err := d.checkConvertible(context.WithoutCancel(ctx), device); err != nil {
			return nil, err
		}
		time.AfterFunc(replyTime, ask)
		return d.instance.String(), nil
	})
	go func() {
		select {
		case err := <-run.Failed():
			failed <- err
		case <-asked:
			failed <- errConverting
		case <-closed:
		}
	}()
	var converting atomic.Bool
	d.Failed = failed
	d.ShouldRestart = func(_ context.Context, err error) bool {
		converting.Store(errors.Is(err, errConverting))
		return converting.Load()
	}
	stop := d.close
	d.close = sync.OnceValue(func() error {
		close(closed)
		if err := errors.Join(stop(), encryption.CloseDevice(d.dir.Path)); err != nil || !converting.Load() {
			return err
		}
		if err := d.giveUpStore(); err != nil {
			d.env.Log.Error().Err(err).Msg("the plain store is kept")
		}
		return nil
	})
}

// checkConvertible finds beforehand what would keep the next life from making an encrypted store.
func (d *Daemon) checkConvertible(ctx context.Context, device string) error {
	places, err := d.encryption.StorePlaces()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(places, encryption.PlaceReport.IsPlain) {
		return errors.New("it is encrypted already")
	}
	if _, err := d.encryption.SealingSecrets(ctx); err != nil {
		return err
	}
	if err := encryption.Check(d.dir.Path); err != nil || device == "" {
		return err
	}
	if disk := places[len(places)-1].Path; !sameFile(disk, d.env.Conf.OSDDevice) {
		return fmt.Errorf("its disk is %s: name that in osd_device, and restart it", disk)
	}
	return encryption.CheckDisk(d.env.Conf.OSDDevice)
}

// giveUpStore judges by a map in which this OSD is down. Of two OSDs that stop at the same time, the
// later one therefore sees that the other is gone.
func (d *Daemon) giveUpStore() error {
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	mons, err := d.env.DialMonitors(ctx)
	if err != nil {
		return err
	}
	defer mons.Close()
	id := wire.OSDID(d.instance.Num)
	for ctx.Err() == nil {
		m := mons.OSDMap()
		if own := m.OSDs[id]; own.Instance == d.instance && !own.Up {
			if err := checkSpare(m, id); err != nil {
				return err
			}
			return encryption.GiveUp(d.dir)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return errors.New("the monitors have not confirmed this OSD's stop")
}

// checkSpare fails unless the cluster stays writable without the store of an OSD that is down. The map
// does not say where shards are, so all other hosts must be whole.
func checkSpare(m *clustermap.OSDMap, id wire.OSDID) error {
	host, _ := m.Crush.Parent(int32(id))
	for _, other := range m.OSDIDs() {
		if o := m.OSDs[other]; o.In && !o.Up {
			if its, _ := m.Crush.Parent(int32(other)); its.ID != host.ID {
				return fmt.Errorf("osd.%d is down too", other)
			}
		}
	}
	for _, pg := range m.PGIDs() {
		members := m.PGs[pg].InSync
		if !slices.ContainsFunc(members, func(mb clustermap.Member) bool { return mb.ID == id }) &&
			!slices.Contains(m.Wanted(pg), id) {
			continue
		}
		up := slices.DeleteFunc(slices.Clone(members), func(mb clustermap.Member) bool { return !m.IsUp(mb) })
		if needed := max(m.Pools[pg.Pool].MinSize, 1); len(up) < needed {
			return fmt.Errorf("pg %v has %d other replicas in sync, and needs %d", pg, len(up), needed)
		}
	}
	return nil
}

// finishErasing erases a store that an earlier life has given up.
func (d *Daemon) finishErasing() error {
	if !encryption.IsGivenUp(d.dir.Path) {
		return nil
	}
	// Only a disk with the store's label is erased, or a blank one.
	device, err := store.LocateDevice(d.dir.File("store"))
	if err != nil {
		device, err = encryption.BlankedDisk(d.dir.Path, d.env.Conf.OSDDevice)
	}
	if err != nil {
		return err
	}
	d.env.Log.Warn().Str("dir", d.dir.Path).Str("device", device).Msg("erasing the plain store; the cluster refills an encrypted one")
	return encryption.EraseGivenUp(d.dir.Path, device)
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}
