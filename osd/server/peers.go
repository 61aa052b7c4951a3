package server

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const peerQueue = 256 // messages kept while a line is dialed; the core repeats the rest

// peerLine is the way to one life of another OSD. Each side dials its own.
type peerLine struct {
	d       *Daemon
	id      wire.OSDID
	inst    wire.Instance
	addr    string
	conn    *msgr.Conn
	dialing bool
	refused bool // its host says that nobody listens
	queue   []osd.Send
	retryAt time.Time
	used    bool // since the last closeIdleLines
	route   route
	lanes   lanes
}

// close is called with mu held.
func (p *peerLine) close() {
	if p.resetRoute(); p.conn != nil {
		p.conn.Close()
	}
}

// send reports false if the connection is closed.
func (d *Daemon) send(c *msgr.Conn, s *osd.Send) bool {
	var err error
	if s.Summed {
		err = c.SendKnown(0, s.Msg, s.CRC, s.Data...)
	} else {
		err = c.Send(0, s.Msg, s.Data...)
	}
	if err == nil {
		d.touch(c)
	}
	return !errors.Is(err, msgr.ErrClosed)
}

// sendPeer is best effort; called with mu held.
func (d *Daemon) sendPeer(s *osd.Send) {
	o, ok := d.m.OSD(s.To)
	if !ok {
		return
	}
	p := d.peers[s.To]
	if p == nil || p.inst != o.Instance {
		if p != nil {
			p.close()
		}
		p = &peerLine{d: d, id: s.To, inst: o.Instance, addr: o.Addr}
		d.peers[s.To] = p
	}
	p.used = true
	if p.sendOnLane(s) {
		return
	}
	if c := p.route.conn; c != nil {
		if d.send(c, s) {
			return
		}
		p.resetRoute() // as below
	}
	if p.conn != nil {
		if d.send(p.conn, s) {
			return
		}
		p.conn = nil // Closed may have come before dial had taken it, and comes no more
	}
	if len(p.queue) < peerQueue {
		p.queue = append(p.queue, *s)
	}
	p.redial()
}

// dropStaleLines closes the lines to peers that m shows down or booted anew, and all lines after
// this OSD's own boot. TCP may be backing off on them. Called with mu held, before m is adopted.
func (d *Daemon) dropStaleLines(m *clustermap.OSDMap) {
	changed := func(id wire.OSDID) bool {
		old, next := d.m.OSDs[id], m.OSDs[id]
		return old.Up != next.Up || old.BootEpoch != next.BootEpoch
	}
	for id, p := range d.peers {
		if !changed(id) && !changed(d.cfg.ID) {
			continue
		}
		delete(d.peers, id)
		p.close()
	}
}

// idleLineTime is how long a line stays open without use, at least. Heartbeats keep those to the
// OSDs that share a PG with this one in use.
const idleLineTime = 5 * time.Minute

// closeIdleLines closes the lines that were not used since it last did. Called with mu held.
func (d *Daemon) closeIdleLines() {
	if time.Since(d.linesSweptAt) < idleLineTime {
		return
	}
	d.linesSweptAt = time.Now()
	for id, p := range d.peers {
		if !p.used {
			delete(d.peers, id)
			p.close()
		}
		p.used = false
	}
}

// redial dials unless that is under way or was tried a moment ago; called with mu held.
func (p *peerLine) redial() {
	if p.dialing || p.d.closed || time.Now().Before(p.retryAt) {
		return
	}
	p.dialing = true
	p.d.wg.Add(1)
	go p.dial()
}

func (p *peerLine) dial() {
	d := p.d
	defer d.wg.Done()
	ctx, cancel := context.WithTimeout(d.ctx, 3*time.Second)
	c, err := msgr.DialWith(ctx, d.cfg.Net, p.addr, d.self, p, lineOptions(d.cfg.Log))
	cancel()
	if err == nil && c.Peer().Instance != p.inst {
		c.Close()
		err = msgr.ErrClosed
	}
	d.mu.Lock()
	p.dialing = false
	p.refused = err != nil && errors.Is(err, syscall.ECONNREFUSED)
	if err != nil || d.closed || d.peers[p.id] != p {
		p.retryAt = time.Now().Add(200 * time.Millisecond)
		p.queue = nil // older than the next resend by then
		if o, ok := d.m.OSD(p.id); p.refused && ok && o.Instance == p.inst && d.peers[p.id] == p && !d.closed {
			d.reportFailure(p.id) // of this life; the map may know the next one by now
		}
		d.mu.Unlock()
		if err == nil {
			c.Close()
		}
		return
	}
	p.conn = c
	p.announce(false)
	for i := range p.queue {
		_ = c.Send(0, p.queue[i].Msg, p.queue[i].Data...)
	}
	p.queue = nil
	d.mu.Unlock()
	c.Flush()
}

// Frames implements msgr.Handler: nothing is sent back on this line.
func (p *peerLine) Frames(*msgr.Conn, []msgr.Frame) {}

// Closed implements msgr.Handler. A process that died closes its streams at once, and its
// host refuses the next: who asks then knows of the death without waiting for heartbeats.
func (p *peerLine) Closed(c *msgr.Conn, _ error) {
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.conn != c {
		return
	}
	p.conn = nil
	if o, ok := d.m.OSD(p.id); ok && o.Up && o.Instance == p.inst && d.peers[p.id] == p {
		p.redial()
	}
}
