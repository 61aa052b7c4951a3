package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// Register adds the daemon's commands to the registry behind its admin socket.
func (d *Daemon) Register(reg *admin.Registry) {
	reg.Register("pgs", func(json.RawMessage) (any, error) { return d.Query(), nil })
	reg.Register("ops", func(json.RawMessage) (any, error) { return d.Ops(), nil })
	reg.Register("why", func(json.RawMessage) (any, error) { return d.waits(), nil })
	reg.Register("stats", func(json.RawMessage) (any, error) { return d.Stats(), nil })
	reg.Register("perf", func(json.RawMessage) (any, error) { return d.Perf(), nil })
	reg.Register("store", func(json.RawMessage) (any, error) { return d.StoreState(), nil })
	reg.Register("network", func(json.RawMessage) (any, error) { return d.NetworkState(), nil })
	reg.Register("read-back", func(json.RawMessage) (any, error) { return d.readBack(), nil })
	reg.Register("read-new-copies", func(json.RawMessage) (any, error) { return d.readNewCopies() })
	reg.Register("saved-maps", func(json.RawMessage) (any, error) { return d.savedMaps() })
	reg.Register("slow", func(json.RawMessage) (any, error) { return d.slow.Report(d.slowThreshold()), nil })
}

// readNewCopies answers with an adminc.NewCopies.
func (d *Daemon) readNewCopies() (map[string]int, error) {
	var counts map[string]int
	d.enter(func(int64) {
		unread, damaged := d.core.ReadNewCopies()
		counts = map[string]int{"unread": unread, "damaged": damaged}
	})
	if counts == nil {
		return nil, fmt.Errorf("osd.%d is stopping", d.cfg.ID)
	}
	return counts, nil
}

// readBack has the PGs that this OSD has left read back now, and says what its copies are still needed
// for. It returns "" if they are not.
func (d *Daemon) readBack() string {
	need := fmt.Sprintf("osd.%d is stopping", d.cfg.ID)
	d.enter(func(int64) {
		switch unread, damaged := d.core.ReadBack(); {
		case unread > 0:
			need = fmt.Sprintf("%d PGs that have left osd.%d are being read back", unread, d.cfg.ID)
		case damaged > 0:
			need = fmt.Sprintf("osd.%d may have the best copy of objects in %d PGs: see `capstan health`", d.cfg.ID, damaged)
		default:
			need = ""
		}
	})
	return need
}

// StoreState is what `capstan daemon osd.N store` shows.
type StoreState struct {
	Dir      string         `json:"dir"`
	Total    uint64         `json:"total_bytes"` // of the store, or as many as its host has room for
	Used     uint64         `json:"used_bytes"`
	HostFull bool           `json:"host_full"` // writes wait: the host's file system has no room
	Counters store.Counters `json:"counters"`

	Host   string `json:"host,omitempty"`
	Device string `json:"device,omitempty"` // of a store on a raw device
	Class  string `json:"class,omitempty"`
	// Upper bounds of the median latencies in the last minutes; 0 if there was little I/O.
	ReadMs   float64 `json:"read_ms,omitempty"`
	CommitMs float64 `json:"commit_ms,omitempty"`
	// The number of PGs that this OSD leads and that are overdue for a deep scrub, and the first.
	OverduePGs int    `json:"scrub_overdue_pgs,omitempty"`
	OverduePG  string `json:"scrub_overdue_pg,omitempty"`
}

// StoreState looks at the store.
func (d *Daemon) StoreState() StoreState {
	x := StoreState{Dir: d.cfg.Dir, Host: d.cfg.Host, Class: d.cfg.Class}
	if name, err := os.Hostname(); err == nil && x.Host == "" {
		x.Host = name
	}
	d.disk.describe(&x)
	x.Total, x.Used = d.store.Space()
	if s, ok := d.store.(*store.Store); ok {
		x.Device = s.Device()
		x.Counters, x.HostFull = s.Counters(), time.Since(s.HostFull()) < 2*time.Second
	}
	return x
}

// hostWatch says in the log that writes wait for room on the host's disk, and that they do no more.
type hostWatch struct{ full bool }

func (w *hostWatch) look(d *Daemon) {
	s, ok := d.store.(*store.Store)
	if !ok {
		return
	}
	full := time.Since(s.HostFull()) < 2*time.Second
	switch {
	case full && !w.full:
		d.log.Error().Str("dir", d.cfg.Dir).Msg("no space left on device: writes wait until the host's file system has room again")
	case w.full && !full:
		d.log.Info().Str("dir", d.cfg.Dir).Msg("the host's file system has room again")
	}
	w.full = full
}

// Ops lists the operations under way.
func (d *Daemon) Ops() []osd.OpState {
	d.catchUp()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.Ops(now(), 1000)
}

// late logs and keeps a slow operation.
func (d *Daemon) late(s *osd.SlowOp) {
	x := watch.Slow{At: time.Now(), What: s.What, For: s.For, Ms: float64(s.TookNs) / 1e6, Stage: s.Stage, Owner: s.Owner}
	d.slow.Add(x)
	d.log.Warn().Str("op", x.What).Str("for", x.For).Float64("ms", x.Ms).Str("stage", x.Stage).Str("owner", x.Owner).Msg("slow operation")
}

// Metrics is everything that /metrics shows of this daemon, at one moment.
type Metrics struct {
	Stats       osd.Stats
	Latency     osd.Latency
	PGs         map[string]int
	Epoch       wire.Epoch
	Total, Used uint64
	Missing     int // objects that learners here still lack
	InFlight    int // operations under way
	Store       store.Counters
	Slow        uint64
	Backlog     osd.Backlog

	CompressedBytes, CompressionSaving uint64 // see osd.OSD.Compressed
}

// Metrics reads the counters.
func (d *Daemon) Metrics() (m Metrics) {
	d.catchUp()
	m.Total, m.Used = d.store.Space()
	m.Slow = d.slow.Total()
	if s, ok := d.store.(*store.Store); ok {
		m.Store = s.Counters()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	m.Stats, m.Latency, m.PGs, m.Epoch = d.core.Stats(), *d.core.Latency(), d.core.PGCounts(), d.core.Epoch()
	m.Backlog = d.core.Backlog()
	m.Missing = d.core.Missing()
	m.InFlight = d.core.InFlight()
	m.CompressedBytes, m.CompressionSaving = d.core.Compressed()
	return m
}

// Perf is one row of `capstan osd perf`. Times are upper bounds of their share of all operations
// since the start, within a factor of two.
type Perf struct {
	OSD      string  `json:"osd"`
	Ops      uint64  `json:"ops"`
	InFlight int     `json:"in_flight"`
	Read50   float64 `json:"read_p50_ms"`
	Read99   float64 `json:"read_p99_ms"`
	Write50  float64 `json:"write_p50_ms"`
	Write99  float64 `json:"write_p99_ms"`
	Sync50   float64 `json:"commit_p50_ms"`
	Sync99   float64 `json:"commit_p99_ms"`
	Slow     uint64  `json:"slow_ops"`
	Host     string  `json:"host"`
	Device   string  `json:"device"`
}

// Perf sums up how fast this OSD is.
func (d *Daemon) Perf() Perf {
	m, disk := d.Metrics(), d.StoreState()
	ms := func(h *watch.Hist, q float64) float64 { return float64(h.Quantile(q)) / 1e6 }
	return Perf{OSD: fmt.Sprintf("osd.%d", d.cfg.ID), Ops: m.Stats.Ops, InFlight: m.InFlight, Read50: ms(&m.Latency.Reads, 0.5), Read99: ms(&m.Latency.Reads, 0.99),
		Write50: ms(&m.Latency.Writes, 0.5), Write99: ms(&m.Latency.Writes, 0.99), Sync50: ms(&m.Store.CommitTook, 0.5), Sync99: ms(&m.Store.CommitTook, 0.99), Slow: m.Slow,
		Host: disk.Host, Device: cmp.Or(disk.Device, disk.Dir)}
}
