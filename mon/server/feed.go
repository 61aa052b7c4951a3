package server

import (
	"cmp"
	"time"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// largeMaps is the size in bytes from which a message with maps waits for its turn.
	largeMaps = 64 << 10
	// keyIDBytes is the encoded size of an entry of a key map.
	keyIDBytes = 9
	// reviewEvery is the time between two looks at the transfers, while there are any.
	reviewEvery = 5 * time.Millisecond
)

func newTurn(id ConnID, c *msgr.Conn) turn {
	kind := c.Peer().Instance.Kind
	t := turn{conn: id, daemon: kind == wire.KindOSD || kind == wire.KindMDS, places: 1}
	if c.Level() < wire.Level7 {
		t.places = oldPeerPlaces
	}
	return t
}

// pusher sends maps when they have changed.
func (d *Daemon) pusher() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.push:
		}
		if err := d.keys.Refresh(); err != nil {
			d.fatal(err)
		}
		d.writeAfter(func(s mon.State) {
			for _, cn := range d.conns {
				// A peer that does not read gets one message for all that it has missed, when it asks again.
				if cn.subscribed && cn.c.Queued() < largeMaps {
					d.offerMaps(cn, s, 0)
				}
			}
		})
	}
}

// mover keeps the queue of large maps moving.
func (d *Daemon) mover() {
	var again <-chan time.Time
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.transferring:
		case <-again:
		}
		again = nil
		d.writeAfter(func(s mon.State) {
			d.moveQueue(s)
			if !d.mapQueue.idle() {
				again = time.After(reviewEvery)
			}
		})
	}
}

// writeAfter runs send under the lock if this monitor leads. It writes what was queued after it has
// released the lock.
func (d *Daemon) writeAfter(send func(mon.State)) {
	var queued []*msgr.Conn
	d.mu.Lock()
	if d.leader != nil {
		send(d.fsm.now())
	}
	for cn := range d.flush {
		queued = append(queued, cn.c)
	}
	clear(d.flush)
	d.mu.Unlock()
	for _, c := range queued {
		c.Flush()
	}
}

// moveQueue ends the transfers that are over, and begins those for which there are places.
func (d *Daemon) moveQueue(s mon.State) {
	now := d.now()
	ended, abandoned := d.mapQueue.review(now, func(id ConnID) int { return d.conns[id].c.Undelivered() })
	for _, t := range abandoned {
		cn := d.conns[t.conn]
		d.log.Info().Stringer("peer", cn.c.Peer()).Msg("closing a connection that does not take its maps")
		cn.subscribed = false
		cn.c.Close()
	}
	for _, t := range ended {
		d.offerMaps(d.conns[t.conn], s, 0) // what has changed meanwhile
	}
	for t := d.mapQueue.next(now); t != nil; t = d.mapQueue.next(now) {
		cn := d.conns[t.conn]
		d.sendUpdate(cn, d.updateFor(cn, s), 0)
	}
}

// subscribe answers with what is newer than the sender has. What was sent on this connection
// counts as had, for it may be on its way; epoch 0 asks for everything again.
func (d *Daemon) subscribe(cn *conn, m *wire.MonSubscribe, tid uint64) {
	// Before level 7, every ping of a peer says epoch 0 until the peer has decoded its first map.
	if !cn.subscribed || m.OSDEpoch == 0 && !cn.largeWhole {
		cn.osd = m.OSDEpoch
	}
	if !cn.subscribed || m.FSEpoch == 0 {
		cn.fs = m.FSEpoch
	}
	s := d.fsm.now()
	if !cn.subscribed && m.MadeBy != 0 && s.OSD.Lacks(wire.SeenInMap{Epoch: m.OSDEpoch, MadeBy: m.MadeBy}) {
		cn.osd, cn.fs = 0, 0 // the subscriber may have another history, which only whole maps can show it
	}
	cn.subscribed, cn.firstOSD = true, cmp.Or(cn.firstOSD, m.OSDEpoch)
	cn.turn.asked = d.now()
	if !d.offerMaps(cn, s, tid) {
		_ = cn.c.Send(tid, d.signOfLife(cn, s)) // a peer whose connection broke asks again on its next one
		d.flush[cn] = struct{}{}
	}
}

// signOfLife answers a subscriber that gets no maps now.
func (d *Daemon) signOfLife(cn *conn, s mon.State) wire.Message {
	switch {
	case !cn.turn.busy():
		return &wire.MonMaps{Cluster: s.OSD.Cluster}
	case cn.c.Level() < wire.Level7: // such a peer would take any MonMaps for its first maps
		return &wire.MonReply{Errno: mon.EAGAIN}
	}
	return &wire.MonMaps{Cluster: s.OSD.Cluster, MonMap: s.Mon.Encode(), Voters: d.voters.current.Load(), Queued: true}
}

// offerMaps sends what cn lacks, unless that must wait for its turn. It reports whether it has sent anything.
func (d *Daemon) offerMaps(cn *conn, s mon.State, tid uint64) bool {
	if cn.turn.busy() {
		return false
	}
	u := d.updateFor(cn, s)
	if u.large() && !d.mapQueue.request(&cn.turn) {
		return false
	}
	return d.sendUpdate(cn, u, tid)
}

// update is what a connection lacks.
type update struct {
	maps wire.MonMaps
	then held // what the peer has once the maps have arrived
}

// osdPart is the field that has the OSDMap or its delta.
func (u *update) osdPart() *[]byte {
	if u.maps.OSDDelta != nil {
		return &u.maps.OSDDelta
	}
	return &u.maps.OSDFull
}

// bytes adds up the parts that grow with the cluster.
func (u *update) bytes() int {
	n := len(*u.osdPart())
	if u.maps.Keys != nil {
		n += keyIDBytes * len(u.maps.Keys.Keys)
	}
	return n
}

func (u *update) large() bool { return u.bytes() >= largeMaps }

func (d *Daemon) updateFor(cn *conn, s mon.State) *update {
	u := &update{maps: wire.MonMaps{Cluster: s.OSD.Cluster}, then: cn.held}
	m, level := &u.maps, cn.c.Level()
	if s.OSD.Epoch > cn.osd && cn.mayHaveMaps(s.OSD) {
		m.OSDBase, m.OSDDelta, m.OSDFull = d.osdBytes(cn.osd, s.OSD, level)
		u.then.osd = s.OSD.Epoch
		u.then.largeWhole = len(m.OSDFull) >= largeMaps
		u.then.firstOSD = cmp.Or(cn.firstOSD, cn.osd, s.OSD.Epoch)
	}
	if s.FS.Epoch > cn.fs {
		m.FSMap = d.fsBytes(s.FS, level)
		u.then.fs = s.FS.Epoch
	}
	if voters := d.voters.current.Load(); s.Mon.Epoch > cn.mon || voters != cn.voters {
		m.MonMap = s.Mon.Encode()
		m.Voters = voters
		u.then.mon = max(cn.mon, s.Mon.Epoch)
		u.then.voters = voters
	}
	u.then.keys = cmp.Or(d.addKeys(m, cn, s.Keys), cn.keys)
	if settings := cmp.Or(s.Settings, noSettings); settings != cn.settings && level >= wire.Level3 {
		m.Settings = settings
		u.then.settings = settings
	}
	if s.Rates != cn.rates && level >= wire.Level3 && cn.c.Peer().Instance.Kind == wire.KindClient {
		m.Rates = ratesFor(cn.c.Identity(), s.Rates)
		u.then.rates = s.Rates
	}
	return u
}

// sendUpdate queues an update, unless it is empty or the connection has broken. A large update must
// have its turn.
func (d *Daemon) sendUpdate(cn *conn, u *update, tid uint64) bool {
	if u.then == cn.held || cn.c.SendShared(tid, &u.maps, u.osdPart()) != nil {
		return false
	}
	cn.held = u.then
	d.flush[cn] = struct{}{}
	if u.large() {
		d.mapQueue.begin(&cn.turn, d.now(), u.bytes())
		poke(d.transferring)
	}
	return true
}
