package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// growStandbys raises the number of standbys of an existing cluster.
func (d *Cluster) growStandbys(n int) error {
	switch {
	case n == d.Conf.Standbys:
		return nil
	case n < d.Conf.Standbys:
		return fmt.Errorf("%s is a cluster with %d standbys, not %d: omit --standbys, or lower standbys in %s while it is down", d.Dir, d.Conf.Standbys, n, d.ConfPath())
	}
	d.Conf.Standbys = n
	return encryption.SaveConf(d.Conf, d.Dir)
}

// growRanks gives an existing cluster daemons for more ranks.
func (d *Cluster) growRanks(n int) error {
	switch {
	case n == d.Conf.Ranks:
		return nil
	case n < d.Conf.Ranks:
		return fmt.Errorf("%s is a cluster with daemons for %d ranks, not %d: omit --ranks; `capstan fs set ranks %d` stops ranks, and their daemons stand by", d.Dir, d.Conf.Ranks, n, n)
	}
	d.Conf.Ranks = n
	return encryption.SaveConf(d.Conf, d.Dir)
}

// setRanks tells the monitors how many ranks there should be.
func (d *Cluster) setRanks(ctx context.Context) error {
	env, err := connect.ToolEnv(d.Conf)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err = env.MonCommand(ctx, "fs", "set", "ranks", strconv.Itoa(d.Conf.Ranks))
	return err
}

// Up creates a cluster in dir if there is none, and starts every daemon that is not running. An
// existing cluster keeps its settings.
func Up(ctx context.Context, dir string, over *conf.Overrides, secure bool, source secret.Source) (*Cluster, error) {
	if err := encryption.UnlockHost(ctx, dir, source); err != nil {
		return nil, err
	}
	d, err := Open(dir)
	if _, serr := os.Stat(filepath.Join(dir, datadir.MetaFile)); errors.Is(serr, fs.ErrNotExist) {
		d, err = create(dir, over)
	}
	if err != nil {
		return nil, err
	}
	want := conf.Default()
	if err := over.Apply(want); err != nil {
		return nil, err
	}
	if over.Given("osds") && want.OSDs != d.Conf.OSDs {
		return nil, fmt.Errorf("%s is a cluster of %d OSDs, not %d: omit --osds, or choose another directory", d.Dir, d.Conf.OSDs, want.OSDs)
	}
	if over.Given("mons") && want.Mons != len(d.Conf.MonAddrs) {
		return nil, fmt.Errorf("%s is a cluster of %d monitors, not %d: omit --mons, or choose another directory", d.Dir, len(d.Conf.MonAddrs), want.Mons)
	}
	if over.Given("wrong") {
		want := conf.Default()
		if err := over.Apply(want); err != nil {
			return nil, err
		}
		if !slices.Equal(want.Wrong, d.Conf.Wrong) {
			return nil, fmt.Errorf("%s is a cluster with the seeded bugs %q, not %q: they are chosen when a cluster is made; omit --wrong, or choose another directory", d.Dir, d.Conf.Wrong, want.Wrong)
		}
	}
	lock, err := datadir.Lock(d.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }()
	if err := encryption.OpenHost(ctx, d.Dir, source); err != nil {
		return nil, err
	}
	if secure {
		if err := d.secure(); err != nil {
			return nil, err
		}
	}
	if over.Given("standbys") {
		if err := d.growStandbys(want.Standbys); err != nil {
			return nil, err
		}
	}
	if over.Given("ranks") {
		if err := d.growRanks(want.Ranks); err != nil {
			return nil, err
		}
	}
	for _, sub := range []string{"log", "run"} {
		if err := os.MkdirAll(filepath.Join(d.Dir, sub), 0o755); err != nil {
			return nil, err
		}
	}
	started, err := d.startAll(ctx)
	if err == nil && over.Given("ranks") {
		err = d.setRanks(ctx)
	}
	if err == nil {
		err = d.waitProbe(ctx)
	}
	if err != nil {
		// Leave none of the daemons running that this failed call started.
		return nil, errors.Join(err, d.stopNamed(started))
	}
	return d, nil
}

func (d *Cluster) startAll(ctx context.Context) (started []string, err error) {
	if err := d.meta.RaiseFormat(d.Dir); err != nil {
		return nil, err
	}
	// Start all monitors together, since each waits for a quorum. They come first because they know
	// which OSDs were removed.
	if started, err = d.startMissing(func(name string) bool { return strings.HasPrefix(name, "mon.") }); err != nil {
		return started, err
	}
	if err := d.findRemovedOSDs(ctx); err != nil {
		return started, err
	}
	more, err := d.startMissing(func(string) bool { return true })
	if err == nil {
		err = errors.Join(d.markJoined(), d.startWatcher(more...))
	}
	return append(started, more...), err
}

// startMissing starts the selected daemons that are not running.
func (d *Cluster) startMissing(some func(name string) bool) (started []string, err error) {
	var g errgroup.Group
	for _, name := range d.names() {
		if p, err := proc.Load(d.runPath(name)); !some(name) || err == nil && p.Alive() {
			continue
		}
		started = append(started, name)
		g.Go(func() error { return d.spawn(name) })
	}
	return started, g.Wait()
}

// spawn starts one daemon and records its process.
func (d *Cluster) spawn(name string) error {
	role, id, _ := strings.Cut(name, ".")
	args := []string{role, "--conf", d.ConfPath(), "--data", filepath.Join(d.Dir, name)}
	if role == "osd" {
		args = append(args, "--id", id, "--osd-host", cmp.Or(d.Conf.OSDHost, "host-"+name))
	} else {
		args = append(args, "--name", id)
	}
	pid, addr, err := proc.Spawn(d.logPath(name), startTimeout, args...)
	if pid != 0 {
		p := proc.Process{Name: name, Role: role, PID: pid, Start: proc.StartTime(pid), Addr: addr}
		err = errors.Join(err, p.Save(d.runPath(name)))
	}
	return err
}

func (d *Cluster) waitProbe(ctx context.Context) error {
	env, err := connect.ToolEnv(d.Conf)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	// A full cluster must start, or nothing could be deleted from it.
	if err := mount.Probe(ctx, env); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("the daemons run, but no file could be written: %w; see %s", err, filepath.Join(d.Dir, "log"))
	}
	return nil
}
