package objecter

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// line is a connection with one life of one OSD, or the attempt to make it.
type line struct {
	o    *Objecter
	id   wire.OSDID
	inst wire.Instance
	addr string
	conn *msgr.Conn  // nil: being dialed; set once
	dead atomic.Bool // the map has no such life any more
	shy  time.Time   // until then it is asked for nothing as a member

	out          outbox
	open         int  // operations
	load         int  // bytes of its open operations
	extra        bool // the OSD had a line already
	noExtraUntil time.Time

	used  bool          // since the last closeIdle
	wrote bool          // it has carried a mutation
	ended chan struct{} // see end
}

// lineTo finds or starts the first line to an OSD; called with mu held.
func (o *Objecter) lineTo(d clustermap.OSD) *line {
	if lines := o.lines[d.ID]; len(lines) > 0 {
		lines[0].used = true
		return lines[0]
	}
	return o.addLine(d, false)
}

func (o *Objecter) addLine(d clustermap.OSD, extra bool) *line {
	l := &line{o: o, id: d.ID, inst: d.Instance, addr: d.Addr, extra: extra, used: true, ended: make(chan struct{}, 1)}
	o.armIdle()
	o.lines[d.ID] = append(o.lines[d.ID], l)
	o.wg.Add(1)
	go l.dial()
	return l
}

// dial tries until it succeeds or the map moves on.
func (l *line) dial() {
	o := l.o
	defer o.wg.Done()
	features := wire.FeatureSpaceGrants | wire.FeatureGoodbye
	if l.extra {
		features |= wire.FeatureExtraConnection
	}
	for wait := 10 * time.Millisecond; ; wait = min(2*wait, 500*time.Millisecond) {
		ctx, cancel := context.WithTimeout(o.ctx, 5*time.Second)
		c, err := msgr.DialWith(ctx, o.cfg.Net, l.addr, o.cfg.Self, l, msgr.Options{Features: features, Log: o.cfg.Log})
		cancel()
		if err == nil && c.Peer().Instance != l.inst {
			o.cfg.Log.Info().Stringer("osd", l.inst).Stringer("found", c.Peer().Instance).Msg("another life answers at this address")
			c.Close()
			err = msgr.ErrClosed
		}
		o.mu.Lock()
		if o.closed || l.dead.Load() {
			o.mu.Unlock()
			if err == nil {
				c.Close()
			}
			return
		}
		if err == nil {
			l.conn = c
			o.grants.renewSoon()
			o.resend(func(q *op) bool { return q.line == l })
			return
		}
		if errors.Is(err, msgr.ErrFeatures) {
			l.fail(err)
			return
		}
		if errors.Is(err, msgr.ErrDenied) {
			o.fence()
			return
		}
		if l.extra {
			o.lines[l.id][0].noExtraUntil = time.Now().Add(extraPause)
			l.lost()
			o.cfg.Log.Debug().Err(err).Stringer("osd", l.inst).Msg("no extra connection")
			return
		}
		o.mu.Unlock()
		o.cfg.Log.Debug().Err(err).Stringer("osd", l.inst).Str("addr", l.addr).Msg("dial")
		select {
		case <-time.After(wait):
		case <-o.ctx.Done():
			return
		}
	}
}

// end wakes whoever waits for the answer to a goodbye.
func (l *line) end() {
	select {
	case l.ended <- struct{}{}:
	default:
	}
}

// Frames implements msgr.Handler.
func (l *line) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for i := range batch {
		if _, ok := batch[i].Msg.(*wire.OSDGoodbye); ok {
			l.end()
		} else {
			l.o.answered(l, &batch[i])
		}
	}
}

// Closed implements msgr.Handler: whatever was on this connection goes to a new one.
func (l *line) Closed(c *msgr.Conn, err error) {
	o := l.o
	l.end()
	o.mu.Lock()
	if errors.Is(err, msgr.ErrFeatures) {
		l.fail(err)
		return
	}
	if l.conn != c || o.closed {
		o.mu.Unlock()
		return
	}
	l.lost()
}

// lost moves the line's operations to others; called with mu held, returns without it.
func (l *line) lost() {
	l.drop()
	l.o.resend(func(q *op) bool {
		q.spread = q.spread && q.line != l // the primary may be well
		return q.line == l
	})
}
