package server

import (
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/diskprobe"
	"github.com/capstan-fs/capstan/internal/shell/netprobe"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// startProbes tests the disk and the network for the monitors, also while this OSD is kept down.
func (d *Daemon) startProbes(listens net.Addr) {
	cfg := netprobe.Config{Net: d.cfg.Net, Self: d.self, Listens: listens, Name: fmt.Sprint("osd.", d.cfg.ID), Monitors: d.mon}
	if s, ok := d.store.(*store.Store); ok && d.cfg.Dir != "" && d.cfg.Store.FS == nil {
		meter := &diskMeter{class: d.cfg.Class, store: s}
		cfg.Disk = meter.state
		d.wg.Go(func() { meter.probe.Run(d.ctx, d.cfg.Dir, s.Device(), d.log) })
	}
	d.wg.Go(func() { netprobe.Run(d.ctx, cfg) })
}

// diskMeter describes the disk without waiting for the store or the core.
type diskMeter struct {
	class string
	store *store.Store
	probe diskprobe.Probe
	moved [3]transferred // at the last calls of state, the oldest first
}

// transferred is what this process had read from and written to disks at some time.
type transferred struct {
	at    time.Time
	bytes int64
}

func (m *diskMeter) state() wire.DiskState {
	ms := func(d time.Duration) uint32 { return uint32(min(d, 24*time.Hour).Milliseconds()) }
	wait, latency := m.probe.Times()
	if time.Since(m.store.HostFull()) > 2*time.Second { // a full disk must stay in service, to delete
		wait = max(wait, m.store.Stalled())
	}
	return wire.DiskState{Class: m.class, WaitMs: ms(wait), LatencyMs: ms(latency), BytesPerSecond: m.rate()}
}

func (m *diskMeter) rate() uint64 {
	const sectorBytes = 512
	var usage unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &usage) != nil { // it fails only for bad arguments
		return 0
	}
	before, now := m.moved[0], transferred{time.Now(), (usage.Inblock + usage.Oublock) * sectorBytes}
	m.moved = [...]transferred{m.moved[1], m.moved[2], now}
	return uint64(float64(now.bytes-before.bytes) / now.at.Sub(before.at).Seconds())
}
