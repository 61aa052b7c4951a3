// Package dev runs a cluster as separate processes over loopback TCP, for `capstan dev`.
package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
)

// Cluster is a cluster of separate processes on this machine, kept in one directory:
//
//	D/capstan.conf  D/capstan.meta  D/mon.a/ D/osd.0/ … D/mds.a/  D/log/*.log  D/run/*.json
type Cluster struct {
	Dir  string
	Conf *conf.Config
	meta datadir.Meta
}

const startTimeout = 30 * time.Second

// DaemonStatus is one row of `capstan dev status`.
type DaemonStatus struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	PID   int    `json:"pid"` // 0: not running
	Addr  string `json:"addr"`
	State string `json:"state"` // up, down

	Metrics string `json:"metrics"` // URL for Prometheus; empty: off
}

// ConfPath is the cluster's configuration file.
func (d *Cluster) ConfPath() string { return filepath.Join(d.Dir, "capstan.conf") }

func (d *Cluster) runPath(name string) string { return filepath.Join(d.Dir, "run", name+".json") }

func (d *Cluster) logPath(name string) string { return filepath.Join(d.Dir, "log", name+".log") }

// Open opens an existing dev cluster.
func Open(dir string) (*Cluster, error) {
	dir, err := fullpath.Of(dir)
	if err != nil {
		return nil, err
	}
	m, err := datadir.ReadMeta(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds no cluster: `capstan dev up --dir %s` makes one", dir, printable.Word(dir))
	}
	if err != nil {
		return nil, err
	}
	if m.Role != "dev" {
		return nil, fmt.Errorf("%s belongs to %s (%s) and is not a directory of `capstan dev`", dir, m.Name, m.Role)
	}
	if _, err := os.Stat(filepath.Join(dir, "capstan.conf")); err != nil { // it is locked after a reboot
		if err := encryption.UnlockHost(context.Background(), dir, ""); err != nil {
			return nil, err
		}
	}
	d := &Cluster{Dir: dir, meta: m}
	if d.Conf, err = conf.Load(d.ConfPath()); err != nil {
		return nil, err
	}
	if d.Conf.Cluster.String() != m.Cluster {
		return nil, fmt.Errorf("%s names cluster %s, but %s belongs to %s: restore one of the two", d.ConfPath(), d.Conf.Cluster, dir, m.Cluster)
	}
	return d, nil
}

// create makes the directory and configuration of a cluster.
func create(dir string, over *conf.Overrides) (*Cluster, error) {
	dir, err := fullpath.Of(dir)
	if err != nil {
		return nil, err
	}
	c := conf.Default()
	if err := over.Apply(c); err != nil {
		return nil, err
	}
	if c.Cluster.IsZero() {
		c.Cluster = connect.NewClusterID()
	}
	c.PoolSize = min(c.PoolSize, c.OSDs)
	if !over.Given("metrics_listen") {
		c.MetricsListen = "127.0.0.1:0" // all daemons share the file, so each needs a free port
	}
	ports, err := freePorts(2 * c.Mons)
	if err != nil {
		return nil, err
	}
	c.MonAddrs, c.MonListen = ports[:c.Mons], ports[0]
	if c.Mons > 1 {
		c.MonRaftAddrs = ports[c.Mons:]
	}
	if err := c.Check(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := datadir.CheckEmpty(dir); err != nil {
		return nil, err
	}
	d := &Cluster{Dir: dir, Conf: c, meta: datadir.Meta{Cluster: c.Cluster.String(), Role: "dev", Name: "dev", Format: datadir.Format}}
	if err := c.Save(d.ConfPath()); err != nil {
		return nil, err
	}
	return d, datadir.WriteMeta(dir, d.meta)
}

// names lists the daemons that belong to the cluster.
func (d *Cluster) names() []string {
	var names []string
	for i := range max(1, len(d.Conf.MonAddrs)) {
		if !d.monitorRemoved(conf.MonName(i)) {
			names = append(names, "mon."+conf.MonName(i))
		}
	}
	for i := range d.Conf.OSDs {
		if !slices.Contains(d.meta.Removed, i) {
			names = append(names, osdName(i))
		}
	}
	for i := range max(1, d.Conf.Ranks) + d.Conf.Standbys {
		names = append(names, "mds."+conf.MonName(i)) // a, b, … as with monitors
	}
	return names
}

// known lists the configured daemons, and any others that have a process record.
func (d *Cluster) known() []string {
	names := d.names()
	files, _ := filepath.Glob(d.runPath("*"))
	for _, f := range files {
		if name := strings.TrimSuffix(filepath.Base(f), ".json"); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Status lists the daemons, sorted by name.
func (d *Cluster) Status() []DaemonStatus {
	rows := []DaemonStatus{}
	for _, name := range d.known() {
		role, _, _ := strings.Cut(name, ".")
		row := DaemonStatus{Name: name, Role: role, State: "down"}
		if p, err := proc.Load(d.runPath(name)); err == nil {
			row.Addr = p.Addr
			if p.Alive() {
				row.PID, row.State = p.PID, "up"
				row.Metrics = d.metricsOf(name)
			}
		}
		rows = append(rows, row)
	}
	sort.Slice(rows, func(i, j int) bool { return rows[i].Name < rows[j].Name })
	return rows
}

// metricsOf asks a daemon where it serves its metrics; one that does not answer at once shows none.
func (d *Cluster) metricsOf(name string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	v, err := admin.Call(ctx, filepath.Join(d.Dir, name, admin.SocketName), "status", nil)
	var s struct{ Metrics string }
	if err != nil || json.Unmarshal(v, &s) != nil || s.Metrics == "" {
		return ""
	}
	return "http://" + s.Metrics + "/metrics"
}

// monitorRemoved reports whether `mon rm` has removed one of a dev cluster's monitors.
func (d *Cluster) monitorRemoved(name string) bool {
	learned := monlist.List{Conf: d.Conf}.Learned()
	return learned != nil && !slices.ContainsFunc(learned, func(in clustermap.MonInfo) bool { return in.Name == name })
}
