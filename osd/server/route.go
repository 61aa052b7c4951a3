package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/netprobe"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	routeDialTimeout = 3 * time.Second
	minRoutePause    = 2 * time.Second  // between attempts
	maxRoutePause    = 45 * time.Second // for a route that keeps failing soon after it was made

	// probeBytes fills packets of any MTU, so that a switch which drops jumbo frames fails the probe.
	probeBytes = 64 << 10
	// retryProbes is how many of them a route must carry after a failure, so that a loss shows.
	retryProbes = 16
)

var (
	errStalled    = errors.New("it acknowledges nothing")
	errLossy      = errors.New("it loses packets")
	errPeerFailed = errors.New("it cannot reach this OSD")
)

// route is a peerLine's connection on the replication network. Messages may be lost or overtaken
// when the line changes networks, as when it reconnects. It is guarded by Daemon.mu.
type route struct {
	conn    *msgr.Conn // nil: the line uses the public network
	dialing bool
	err     error // why there is no conn
	madeAt  time.Time
	retryAt time.Time
	pause   time.Duration
	history *netprobe.History // of conn; only checkRoutes uses what it points to
}

// routeAddr returns the address to dial, or "" unless both OSDs are on the replication network.
func (p *peerLine) routeAddr() string {
	if known := p.d.repl.peers[p.id]; known.instance == p.inst && p.d.repl.addr != "" {
		return known.addr
	}
	return ""
}

// announce sends this OSD's address over the public network.
func (p *peerLine) announce(failed bool) {
	if p.conn != nil && p.d.repl.announces && p.conn.Level() >= wire.Level3 &&
		p.conn.Send(0, &wire.OSDRoute{Addr: p.d.repl.addr, Failed: failed}) == nil { // the next connection announces again
		p.d.touch(p.conn)
	}
}

// takeRoute handles an announcement or a probe; called with mu held.
func (d *Daemon) takeRoute(c *msgr.Conn, m *wire.OSDRoute, probe bool) {
	if probe {
		if c.Send(0, m) == nil { // otherwise the dialer tries again
			d.touch(c)
		}
		return
	}
	from := c.Peer().Instance
	id, announced := wire.OSDID(from.Num), peerAddr{from, m.Addr}
	changed := d.repl.peers[id] != announced
	d.repl.peers[id] = announced
	switch p := d.peers[id]; {
	case p == nil || p.inst != from:
	case changed:
		p.resetRoute()
	case m.Failed && p.route.conn != nil: // replies would be lost until TCP noticed it here too
		p.failRoute(errPeerFailed)
	}
}

func (p *peerLine) resetRoute() {
	p.lanes.close()
	if p.route.conn != nil {
		p.route.conn.Close()
	}
	p.route = route{dialing: p.route.dialing}
}

// failRoute falls back to the public network, before the peer is reported for its silence.
func (p *peerLine) failRoute(cause error) {
	p.lanes.close()
	r := &p.route
	r.conn.Close()
	if r.pause = min(2*r.pause, maxRoutePause); r.pause == 0 || time.Since(r.madeAt) > maxRoutePause {
		r.pause = minRoutePause
	}
	r.conn, r.retryAt = nil, time.Now().Add(r.pause)
	p.noteRouteError(cause)
	p.announce(true)
	p.d.sendPeer(&osd.Send{To: p.id, Msg: &wire.OSDPing{Epoch: p.d.m.Epoch}})
}

func (p *peerLine) noteRouteError(err error) {
	if p.route.err == nil {
		p.d.log.Warn().Err(err).Int32("peer", int32(p.id)).Str("addr", p.routeAddr()).Msg("no route on the replication network; using the public one")
	}
	p.route.err = err
}

// checkRoutes dials the routes that are missing, and gives up those that have stalled or lose packets.
func (d *Daemon) checkRoutes() {
	open := map[*peerLine]route{}
	d.mu.Lock()
	for _, p := range d.peers {
		if r := &p.route; r.conn != nil {
			open[p] = *r
		} else if addr := p.routeAddr(); addr != "" && !r.dialing && !d.closed && d.m.OSDs[p.id].Up && time.Now().After(r.retryAt) {
			r.dialing = true
			probes := 1
			if r.err != nil {
				probes = retryProbes
			}
			d.wg.Go(func() { p.dialRoute(addr, probes) })
		}
	}
	d.mu.Unlock()
	for p, r := range open {
		if r.conn.Stalled() {
			p.routeEnded(r.conn, errStalled)
		} else if r.history.Add(r.conn) && triage.Lossy(r.history.State()) {
			p.routeEnded(r.conn, errLossy)
		}
	}
}

func (p *peerLine) routeEnded(c *msgr.Conn, cause error) {
	p.d.enter(func(int64) {
		if p.route.conn == c && p.d.peers[p.id] == p {
			p.failRoute(cause)
		}
	})
}

func (p *peerLine) dialRoute(addr string, probes int) {
	d := p.d
	c, err := p.probeRoute(addr, probes)
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &p.route
	r.dialing = false
	switch current := !d.closed && d.peers[p.id] == p && p.routeAddr() == addr; {
	case current && err == nil:
		if r.err != nil {
			d.log.Info().Int32("peer", int32(p.id)).Str("addr", addr).Msg("the replication network works again")
		}
		p.lanes.close() // they are on the public network
		r.conn, r.err, r.madeAt = c, nil, time.Now()
		r.history = &netprobe.History{}
	case current:
		r.retryAt = time.Now().Add(minRoutePause)
		p.noteRouteError(err)
	case err == nil:
		c.Close()
	}
}

// probeRoute returns a connection to the peer that has carried some large messages.
func (p *peerLine) probeRoute(addr string, probes int) (*msgr.Conn, error) {
	d := p.d
	ctx, cancel := context.WithTimeout(d.ctx, routeDialTimeout)
	defer cancel()
	h := &routeHandler{line: p, echoed: make(chan struct{}, 1)}
	c, err := msgr.DialWith(ctx, d.cfg.Net, addr, d.self, h, lineOptions(d.cfg.Log))
	if err != nil {
		return nil, err
	}
	if c.Peer().Instance != p.inst {
		err = fmt.Errorf("%v answers there", c.Peer().Instance)
	} else if err = h.probe(ctx, c, probes); err == nil {
		return c, nil
	}
	c.Close()
	return nil, err
}

func (h *routeHandler) probe(ctx context.Context, c *msgr.Conn, probes int) error {
	var history netprobe.History
	for range probes {
		if err := c.SendNow(0, &wire.OSDRoute{}, make([]byte, probeBytes)); err != nil {
			return err
		}
		select {
		case <-h.echoed:
		case <-ctx.Done():
			if history.State().Losses > 0 {
				return errLossy
			}
			return errors.New("a large message got no answer: check the MTU")
		}
		if history.Add(c) && triage.Lossy(history.State()) {
			return errLossy
		}
	}
	return nil
}

// routeHandler implements msgr.Handler. Only the probe's echo comes back on a route.
type routeHandler struct {
	line   *peerLine
	echoed chan struct{}
}

func (h *routeHandler) Frames(*msgr.Conn, []msgr.Frame) {
	select {
	case h.echoed <- struct{}{}:
	default:
	}
}

func (h *routeHandler) Closed(c *msgr.Conn, cause error) { h.line.routeEnded(c, cause) }
