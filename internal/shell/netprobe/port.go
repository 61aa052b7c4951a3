package netprobe

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"

	"github.com/capstan-fs/capstan/wire"
)

// peakPeriod: a port's highest rate is remembered for one to two such periods.
const peakPeriod = 12 * time.Hour

// probeBytes counts the probes that this process has sent and received.
var probeBytes atomic.Uint64

// portCounts are the bytes that an interface and this process's probes had moved at some time.
type portCounts struct {
	at                     time.Time
	received, sent, probes uint64
}

// portMeter turns counts into rates.
type portMeter struct {
	last        portCounts
	peaks       [2]uint64 // of the last period and of this one
	periodSince time.Time
}

func (m *portMeter) add(now portCounts) wire.PortState {
	before := m.last
	m.last = now
	seconds := now.at.Sub(before.at).Seconds()
	if before.at.IsZero() || seconds <= 0 || now.received < before.received || now.sent < before.sent {
		return wire.PortState{} // the interface is new
	}
	perSecond := func(bytes uint64) uint64 { return uint64(float64(bytes) / seconds) }
	rate := perSecond(max(now.received-before.received, now.sent-before.sent))
	if now.at.Sub(m.periodSince) > peakPeriod {
		m.peaks = [2]uint64{m.peaks[1], 0}
		m.periodSince = now.at
	}
	m.peaks[1] = max(m.peaks[1], rate)
	return wire.PortState{
		BytesPerSecond:      rate,
		PeakBytesPerSecond:  max(m.peaks[0], m.peaks[1]),
		ProbeBytesPerSecond: perSecond(now.probes - before.probes),
	}
}

// port measures the interface that carries the traffic of a daemon's address. Its counters include other programs' traffic.
type port struct {
	addr     net.Addr // of the daemon's listener; may be nil
	name     string   // empty: not found
	soughtAt time.Time
	meter    portMeter
}

// state is zero if the interface cannot be found or read, as behind NAT. All loss then counts as a fault.
func (p *port) state() wire.PortState {
	if p.name == "" && time.Since(p.soughtAt) > time.Minute {
		p.name = interfaceOf(p.addr)
		p.soughtAt = time.Now()
	}
	if p.name == "" {
		return wire.PortState{}
	}
	line, found := readInterface(p.name)
	if !found {
		p.name = ""
		return wire.PortState{}
	}
	return p.meter.add(portCounts{at: time.Now(), received: line.RxBytes, sent: line.TxBytes, probes: probeBytes.Load()})
}

// readInterface uses /proc, since /sys may show another network namespace.
func readInterface(name string) (line procfs.NetDevLine, found bool) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return line, false
	}
	lines, err := fs.NetDev()
	line, found = lines[name]
	return line, found && err == nil
}

// interfaceOf returns "" for a loopback address, and for a network in memory.
func interfaceOf(addr net.Addr) string {
	if addr == nil || addr.Network() != "tcp" {
		return ""
	}
	host, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), reportEvery/2) // a slow DNS must not silence the reports
	defer cancel()
	own, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil || slices.ContainsFunc(own, net.IP.IsLoopback) {
		return ""
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return ""
	}
	isOwn := func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && slices.ContainsFunc(own, prefix.IP.Equal)
	}
	for _, i := range interfaces {
		if addrs, err := i.Addrs(); err == nil && slices.ContainsFunc(addrs, isOwn) {
			return portBelow(i)
		}
	}
	return ""
}
