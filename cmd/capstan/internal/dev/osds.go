package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

func osdName(id int) string { return fmt.Sprintf("osd.%d", id) }

// findRemovedOSDs records the OSDs that `capstan osd rm` removed: they joined once and the monitors
// no longer know them. An OSD whose first start failed never joined, so it is started again.
func (d *Cluster) findRemovedOSDs(ctx context.Context) error {
	if len(d.meta.Joined) == 0 {
		return nil
	}
	env, err := connect.ToolEnv(d.Conf)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	there, err := env.OSDIDs(ctx)
	if err != nil {
		return fmt.Errorf("list OSDs: %w", err)
	}
	removed := slices.DeleteFunc(slices.Clone(d.meta.Joined), func(id int) bool { return slices.Contains(there, id) })
	for _, id := range removed {
		if p, err := proc.Load(d.runPath(osdName(id))); err == nil && !p.Alive() {
			_ = os.Remove(d.runPath(osdName(id))) // or it would be listed as down
		}
	}
	return d.saveOSDs(d.meta.Joined, removed)
}

// markJoined records that the given OSDs, or by default all, have joined the cluster.
func (d *Cluster) markJoined(ids ...int) error {
	if len(ids) == 0 {
		for id := range d.Conf.OSDs {
			ids = append(ids, id)
		}
	}
	ids = append(ids, d.meta.Joined...)
	slices.Sort(ids)
	return d.saveOSDs(slices.Compact(ids), d.meta.Removed)
}

func (d *Cluster) saveOSDs(joined, removed []int) error {
	if slices.Equal(joined, d.meta.Joined) && slices.Equal(removed, d.meta.Removed) {
		return nil
	}
	d.meta.Joined, d.meta.Removed = joined, removed
	return datadir.WriteMeta(d.Dir, d.meta)
}

// Leftovers are the directories of removed OSDs that nobody has deleted.
func (d *Cluster) Leftovers() (dirs []string) {
	for _, id := range d.meta.Removed {
		dir := filepath.Join(d.Dir, osdName(id))
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// AddOSD starts one more OSD in a dev cluster.
func AddOSD(ctx context.Context, dir string) (string, error) {
	d, err := Open(dir)
	if err != nil {
		return "", err
	}
	lock, err := datadir.Lock(d.Dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }()
	name := osdName(d.Conf.OSDs)
	d.Conf.OSDs++
	if err := encryption.SaveConf(d.Conf, d.Dir); err != nil {
		return "", err
	}
	if err := d.spawn(name); err != nil {
		return name, err
	}
	return name, errors.Join(d.markJoined(d.Conf.OSDs-1), d.startWatcher(name))
}
