package server

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// The replication network is a second way between OSDs. It is in no map: OSDs tell each other their
// addresses on it, and use it while it works. Otherwise they use the public network, so its failure
// marks no OSD down, and OSDs with and without it can work together. This file has the listener, and
// route.go the connections.

const (
	routeCheckEvery   = 200 * time.Millisecond
	addressCheckEvery = 2 * time.Second
)

// replNet is guarded by Daemon.mu.
type replNet struct {
	subnets   []netip.Prefix // empty: off
	addr      string         // where this OSD listens; empty: nowhere
	problem   string         // why it does not
	announces bool           // it has had an address, so peers must hear of the present one
	peers     map[wire.OSDID]peerAddr

	changed chan struct{} // subnets has
	options msgr.Options  // of the listener; never changed
}

// peerAddr is what one instance of an OSD has announced.
type peerAddr struct {
	instance wire.Instance
	addr     string
}

// SetReplicationNetwork names the subnets that traffic between OSDs should use; none turns that off.
func (d *Daemon) SetReplicationNetwork(subnets []netip.Prefix) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.repl.subnets, subnets) {
		d.repl.subnets = subnets
		select {
		case d.repl.changed <- struct{}{}:
		default:
		}
	}
}

// watchReplNet listens on this host's address in the subnets whenever it has one, and watches the routes.
func (d *Daemon) watchReplNet() {
	var l replListener
	defer l.close()
	var checkedAt time.Time
	for next := (<-chan time.Time)(nil); ; {
		select {
		case <-d.ctx.Done():
			return
		case <-d.repl.changed:
			checkedAt = time.Time{}
		case <-next:
		}
		d.mu.Lock()
		subnets := d.repl.subnets
		d.mu.Unlock()
		if time.Since(checkedAt) >= addressCheckEvery {
			checkedAt = time.Now()
			err := l.update(d, subnets)
			d.setReplAddr(l.addr, err)
		}
		d.checkRoutes()
		if len(subnets) > 0 {
			next = time.After(routeCheckEvery)
		}
	}
}

type replListener struct {
	addr string
	srv  *msgr.Server
}

func (l *replListener) close() {
	if l.srv != nil {
		l.srv.Close()
	}
	*l = replListener{}
}

func (l *replListener) update(d *Daemon, subnets []netip.Prefix) error {
	addr, err := addressIn(subnets, d.self.Addr)
	if addr == l.addr {
		return err
	}
	l.close()
	if addr == "" {
		return err
	}
	listener, err := d.cfg.Net.Listen(addr)
	if err != nil {
		return err
	}
	l.addr, l.srv = addr, msgr.ServeWith(listener, d.self, func(c *msgr.Conn) msgr.Handler {
		if c.Peer().Instance.Kind != wire.KindOSD {
			return nil
		}
		return d.accept(c)
	}, d.repl.options)
	return nil
}

// addressIn returns this host's first address in the subnets, with the port of the public address.
func addressIn(subnets []netip.Prefix, public string) (string, error) {
	if len(subnets) == 0 {
		return "", nil
	}
	host, port, err := net.SplitHostPort(public)
	if err != nil {
		return "", err
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	for _, subnet := range subnets {
		for _, a := range local {
			if p, err := netip.ParsePrefix(a.String()); err == nil && subnet.Contains(p.Addr()) && p.Addr().String() != host {
				return net.JoinHostPort(p.Addr().String(), port), nil
			}
		}
	}
	return "", fmt.Errorf("its host has no second address in %v", subnets)
}

// setReplAddr tells the peers if the address has changed.
func (d *Daemon) setReplAddr(addr string, cause error) {
	problem := ""
	if cause != nil {
		problem = cause.Error()
	}
	d.enter(func(int64) {
		if problem != d.repl.problem && cause != nil {
			d.log.Warn().Err(cause).Msg("this OSD replicates over the public network")
		}
		d.repl.problem = problem
		if addr == d.repl.addr {
			return
		}
		d.log.Info().Str("addr", addr).Msg("new address on the replication network")
		d.repl.addr, d.repl.announces = addr, true
		for _, p := range d.peers {
			p.resetRoute()
			p.announce(false)
		}
	})
}

// NetworkState is what `capstan daemon osd.N network` shows.
type NetworkState struct {
	Addr    string        `json:"addr"`    // on the replication network
	Problem string        `json:"problem"` // why it has none, though it should
	Routed  int           `json:"routed"`  // peers that it reaches over the replication network
	Public  int           `json:"public"`  // other peers
	Lanes   int           `json:"lanes"`   // further connections to busy peers
	Failed  []FailedRoute `json:"failed"`
}

// FailedRoute is a peer that does not answer on the replication network.
type FailedRoute struct {
	OSD   wire.OSDID `json:"osd"`
	Addr  string     `json:"addr"`
	Error string     `json:"error"`
}

// NetworkState says which network leads to the peers that are up.
func (d *Daemon) NetworkState() NetworkState {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := NetworkState{Addr: d.repl.addr, Problem: d.repl.problem, Failed: []FailedRoute{}}
	for id, p := range d.peers {
		s.Lanes += len(p.lanes.conns)
		switch {
		case !d.m.OSDs[id].Up:
		case p.route.conn != nil:
			s.Routed++
		default:
			s.Public++
			if p.route.err != nil {
				s.Failed = append(s.Failed, FailedRoute{id, p.routeAddr(), p.route.err.Error()})
			}
		}
	}
	slices.SortFunc(s.Failed, func(a, b FailedRoute) int { return cmp.Compare(a.OSD, b.OSD) })
	return s
}
