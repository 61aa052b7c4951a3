// Package demo runs a whole cluster in one process over an in-memory network, for `capstan demo`.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/daemon"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Cluster is a cluster in this process.
type Cluster struct {
	Env     *connect.Env
	Dir     string
	claim   *datadir.Dir
	daemons []*daemon.Daemon // in the order of their start
	mounts  []*mount.Mounted
	failed  chan error
}

// Open claims dir for a cluster in this process.
func Open(dir string, c *conf.Config) (*Cluster, error) {
	var err error
	if c.Cluster, err = clusterOf(dir, c); err != nil {
		return nil, err
	}
	claim, err := datadir.Claim(dir, c.Cluster, "demo", "demo")
	if err != nil {
		return nil, err
	}
	c.MonAddrs = []string{"mem:mon.a"}
	c.PoolSize = min(c.PoolSize, c.OSDs)
	// The only client dies with its rank, so after a kill the next run need not wait long for it to
	// reconnect.
	c.SessionValidity = min(c.SessionValidity, 5*time.Second)
	env := &connect.Env{Net: msgr.NewMemory(), Conf: c, Log: zerolog.Nop()}
	return &Cluster{Env: env, Dir: dir, claim: claim, failed: make(chan error, 1)}, nil
}

// Start starts a monitor, then Conf.OSDs OSDs and an MDS together.
func (l *Cluster) Start(ctx context.Context) error {
	l.Env.ServeMetrics()
	mon, err := daemon.StartMon(ctx, l.Env, "a", filepath.Join(l.Dir, "mon.a"), "mem:mon.a")
	if err != nil {
		return err
	}
	l.daemons = append(l.daemons, mon)
	others := make([]*daemon.Daemon, l.Env.Conf.OSDs+1)
	var g errgroup.Group
	for i := range l.Env.Conf.OSDs {
		g.Go(func() (err error) {
			name := fmt.Sprintf("osd.%d", i)
			others[i], err = daemon.StartOSD(ctx, l.Env, i, filepath.Join(l.Dir, name), "mem:"+name)
			return err
		})
	}
	g.Go(func() (err error) {
		others[len(others)-1], err = daemon.StartMDS(ctx, l.Env, "a", filepath.Join(l.Dir, "mds.a"), "mem:mds.a")
		return err
	})
	err = g.Wait()
	for _, d := range others {
		if d != nil {
			l.daemons = append(l.daemons, d)
		}
	}
	for _, d := range l.daemons {
		if d.Failed != nil {
			go l.watch(d)
		}
	}
	return err
}

// watch forwards a daemon's failure to Failed.
func (l *Cluster) watch(d *daemon.Daemon) {
	if err, ok := <-d.Failed; ok && err != nil {
		select {
		case l.failed <- fmt.Errorf("%s: %w", d.Name, err):
		default:
		}
	}
}

// Failed receives an error when a daemon stops by itself.
func (l *Cluster) Failed() <-chan error { return l.failed }

// clusterOf returns the configured cluster ID, else that recorded in dir, else a new one.
func clusterOf(dir string, c *conf.Config) (id wire.UUID, err error) {
	m, err := datadir.ReadMeta(dir)
	switch {
	case err == nil && c.Cluster.IsZero():
		return conf.ParseUUID(m.Cluster)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return id, err
	case c.Cluster.IsZero():
		return connect.NewClusterID(), nil
	}
	return c.Cluster, nil
}

// Mount mounts the cluster at dir until Close.
func (l *Cluster) Mount(ctx context.Context, dir string, options ...string) (*mount.Mounted, error) {
	m, err := mount.Start(ctx, l.Env, dir, options...)
	if err == nil {
		l.mounts = append(l.mounts, m)
	}
	return m, err
}

// Daemons lists the running daemons.
func (l *Cluster) Daemons() []*daemon.Daemon { return l.daemons }

// Close unmounts, then stops the daemons. Notes are informational messages for the user.
func (l *Cluster) Close(ctx context.Context) (notes []string, err error) {
	var errs []error
	for _, m := range l.mounts {
		note, err := m.Unmount(ctx)
		errs = append(errs, err)
		if note != "" {
			notes = append(notes, note)
		}
	}
	for len(l.daemons) > 0 {
		errs = append(errs, l.StopLast())
	}
	errs = append(errs, l.Env.Metrics.Close())
	l.claim.Close()
	return notes, errors.Join(errs...)
}

// DefaultDir is where `capstan demo` keeps its cluster unless told otherwise.
func DefaultDir() string {
	if d := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(d) {
		return filepath.Join(d, "capstan-demo")
	}
	if home, err := os.UserHomeDir(); err == nil {
		return filepath.Join(home, ".local", "state", "capstan-demo")
	}
	return fmt.Sprintf("/var/tmp/capstan-demo-%d", os.Getuid())
}

// StopLast stops the last of Daemons: first the MDS, then each OSD, then the monitor.
func (l *Cluster) StopLast() error {
	d := l.daemons[len(l.daemons)-1]
	l.daemons = l.daemons[:len(l.daemons)-1]
	return d.Close()
}
