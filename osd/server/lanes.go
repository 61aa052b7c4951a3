package server

import (
	"context"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/netprobe"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	laneCount = 8
	// A line gets lanes if it carries busyBytes of large writes within busyTime. The pairs of a large
	// cluster rarely do.
	busyBytes = 32 << 20
	busyTime  = time.Second
	// They close when it has not done so for laneIdleTime. After a failure there are none for as long.
	laneIdleTime = time.Minute
)

// lanes are further connections of a peerLine, on the network that it uses. The peer decrypts and checks
// the data of a connection on one core, so one would limit a pair of OSDs. Guarded by Daemon.mu.
type lanes struct {
	conns  []*msgr.Conn
	ofPG   map[wire.PGID]*msgr.Conn
	cancel context.CancelFunc // ends runLanes; nil if that does not run

	bytes   int // of large writes, from since on
	since   time.Time
	busyAt  time.Time
	retryAt time.Time
}

// count notes a large write, and reports whether lanes should be opened.
func (l *lanes) count(bytes int, now time.Time) bool {
	if now.Sub(l.since) > busyTime {
		l.since = now
		l.bytes = 0
	}
	l.bytes += bytes
	if l.bytes < busyBytes {
		return false
	}
	l.busyAt = now
	return l.cancel == nil && now.After(l.retryAt)
}

// choose returns the lane for a message, or nil. A PG gets one with a large write that follows only
// committed entries. One that overtook its predecessor would have to be sent again.
func (l *lanes) choose(s *osd.Send) *msgr.Conn {
	pg, ok := s.OrderedIn()
	if !ok || l.conns == nil {
		return nil
	}
	if m, ok := s.Msg.(*wire.Repl); ok && l.ofPG[pg] == nil && m.Prev == m.Committed && largeWriteBytes(s) > 0 {
		l.ofPG[pg] = l.conns[len(l.ofPG)%len(l.conns)]
	}
	return l.ofPG[pg]
}

// close returns all PGs to the line's own connection. The core resends what is lost.
func (l *lanes) close() {
	if l.cancel != nil {
		l.cancel()
	}
	*l = lanes{retryAt: l.retryAt}
}

// largeWriteBytes is 0 for any other message.
func largeWriteBytes(s *osd.Send) (n int) {
	for _, part := range s.Data {
		n += len(part)
	}
	if _, ok := s.Msg.(*wire.Repl); !ok || n < osd.LendBelow {
		return 0
	}
	return n
}

// sendOnLane reports false if the message is for the line's own connection.
func (p *peerLine) sendOnLane(s *osd.Send) bool {
	if n := largeWriteBytes(s); n > 0 && p.lanes.count(n, time.Now()) {
		p.openLanes()
	}
	c := p.lanes.choose(s)
	return c != nil && p.d.send(c, s)
}

func (p *peerLine) openLanes() {
	addr, routed := p.addr, p.route.conn != nil
	if routed {
		addr = p.routeAddr()
	}
	ctx, cancel := context.WithCancel(p.d.ctx)
	p.lanes.cancel = cancel
	p.d.wg.Go(func() {
		err := p.runLanes(ctx, addr, routed)
		p.d.enter(func(int64) {
			if ctx.Err() == nil {
				p.lanesEnded(err)
			}
		})
	})
}

// lanesEnded also gives up the route if its network has failed, since the lanes had most of its traffic.
func (p *peerLine) lanesEnded(cause error) {
	p.lanes.close()
	if cause == nil {
		return
	}
	p.lanes.retryAt = time.Now().Add(laneIdleTime)
	p.d.log.Info().Err(cause).Int32("peer", int32(p.id)).Msg("large writes to this peer return to one connection")
	if p.route.conn != nil && (cause == errStalled || cause == errLossy) {
		p.failRoute(cause)
	}
}

// runLanes dials the lanes, and closes them when they are idle or one fails. Heartbeats do not use them,
// so nothing else would notice a dead one. No lock may be held.
func (p *peerLine) runLanes(ctx context.Context, addr string, routed bool) error {
	closed := make(laneHandler, laneCount)
	dialing, cancel := context.WithTimeout(ctx, routeDialTimeout)
	defer cancel()
	var conns []*msgr.Conn
	for range laneCount {
		c, err := msgr.DialWith(dialing, p.d.cfg.Net, addr, p.d.self, closed, lineOptions(p.d.cfg.Log))
		if err != nil {
			return err
		}
		defer c.Close()
		if c.Peer().Instance != p.inst {
			return fmt.Errorf("%v answers at %s", c.Peer().Instance, addr)
		}
		conns = append(conns, c)
	}
	var histories [laneCount]netprobe.History
	for p.useLanes(ctx, conns) {
		select {
		case <-ctx.Done():
			return nil
		case err := <-closed:
			return err
		case <-time.After(routeCheckEvery):
		}
		for i, c := range conns {
			if c.Stalled() {
				return errStalled
			}
			if routed && histories[i].Add(c) && triage.Lossy(histories[i].State()) {
				return errLossy
			}
		}
	}
	return nil
}

// useLanes gives the line the connections, or reports false if it no longer wants them.
func (p *peerLine) useLanes(ctx context.Context, conns []*msgr.Conn) bool {
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	if ctx.Err() != nil || time.Since(p.lanes.busyAt) > laneIdleTime {
		return false
	}
	if p.lanes.conns == nil {
		p.lanes.conns = conns
		p.lanes.ofPG = map[wire.PGID]*msgr.Conn{}
	}
	return true
}

// laneHandler implements msgr.Handler. Nothing comes back on a lane.
type laneHandler chan error

func (laneHandler) Frames(*msgr.Conn, []msgr.Frame) {}

func (h laneHandler) Closed(_ *msgr.Conn, cause error) { h <- cause }
