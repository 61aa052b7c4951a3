// Package netprobe tests the network from an OSD or MDS to the peers that the leading monitor names, and
// reports the results to it. Probes have connections of their own, and neither end takes a lock of its
// daemon, so they wait for no data and no disk.
package netprobe

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	reportEvery = time.Second
	// A target stays for so many plans without it, since a new leader hears of the daemons one by one.
	lingerPlans = 3
)

// Monitors is the line to the leading monitor.
type Monitors interface {
	Call(context.Context, wire.Message) (wire.Message, error)
}

// Config describes the daemon that probes.
type Config struct {
	Net      msgr.Network
	Self     msgr.Peer
	Listens  net.Addr // leads to the interface whose traffic is reported; nil: none is
	Name     string
	Monitors Monitors
	Disk     func() wire.DiskState // must not block; nil: it has no disk
}

// target is a peer that is being probed.
type target struct {
	path      *path
	stop      context.CancelFunc
	unplanned int
}

type prober struct {
	Config
	port    port
	targets map[wire.ProbeTarget]*target
	running sync.WaitGroup
}

// Run probes and reports until ctx ends.
func Run(ctx context.Context, cfg Config) {
	p := &prober{Config: cfg, port: port{addr: cfg.Listens}, targets: map[wire.ProbeTarget]*target{}}
	defer p.running.Wait()
	for last := time.Now(); ; {
		stoodStill := time.Since(last) > 2*reportEvery
		last = time.Now()
		round, cancel := context.WithTimeout(ctx, reportEvery)
		// Without an answer the plan stays: there is an election, or the leader is of an older release.
		if reply, err := p.Monitors.Call(round, p.report(stoodStill)); err == nil {
			if plan, ok := reply.(*wire.ProbePlan); ok {
				p.follow(ctx, plan)
			}
		}
		<-round.Done()
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}

// report does not count a standstill of this process as the silence of its peers.
func (p *prober) report(stoodStill bool) *wire.ProbeReport {
	m := &wire.ProbeReport{Name: p.Name, Addr: p.Self.Addr, Port: p.port.state()}
	if p.Disk != nil && !stoodStill {
		m.Disk = p.Disk()
	}
	for peer, t := range p.targets {
		if stoodStill {
			t.path.restartWait()
		}
		state := t.path.state()
		state.Peer = peer.Instance
		m.Links = append(m.Links, state)
	}
	return m
}

func (p *prober) follow(ctx context.Context, plan *wire.ProbePlan) {
	for _, peer := range plan.Targets {
		if p.targets[peer] == nil {
			ctx, stop := context.WithCancel(ctx)
			t := &target{path: &path{net: p.Net, self: p.Self, peer: peer}, stop: stop}
			p.targets[peer] = t
			p.running.Go(func() { t.path.run(ctx) })
		}
		p.targets[peer].unplanned = 0
	}
	for peer, t := range p.targets {
		if t.unplanned > lingerPlans {
			t.stop()
			delete(p.targets, peer)
		}
		t.unplanned++
	}
}

// Accept answers the connections of probes, and passes the others on. The server's options must have
// wire.FeatureProbe.
func Accept(others func(*msgr.Conn) msgr.Handler) func(*msgr.Conn) msgr.Handler {
	return func(c *msgr.Conn) msgr.Handler {
		if c.Features()&wire.FeatureProbe != 0 {
			return echo{}
		}
		return others(c)
	}
}

type echo struct{}

func (echo) Frames(c *msgr.Conn, batch []msgr.Frame) {
	probeBytes.Add(uint64(len(batch) * len(padding)))
	for i := range batch {
		if m, ok := batch[i].Msg.(*wire.Probe); !ok || c.Send(0, m) != nil {
			c.Close()
		}
	}
}

func (echo) Closed(*msgr.Conn, error) {}
