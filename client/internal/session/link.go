package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// receiver is one link's way into the client.
type receiver struct {
	s    *Session
	gen  uint64
	done chan struct{}
}

func (r *receiver) Messages(batch []wire.Message) {
	s := r.s
	o := s.env.Begin(nil)
	defer o.End()
	for _, m := range batch {
		o.SetExclusive(!s.concernsFewInodes(m))
		if !s.concernsFewInodes(m) {
			o.SetExclusive(true) // a reclaim has begun in the gap
		}
		if r.gen != s.LinkGen {
			return
		}
		s.trace("recv", m)
		s.Handle(o, m)
		o.Unlock(0)
	}
}

func (r *receiver) Closed(err error) {
	r.s.env.Exclusively(func(*op.Op) { r.s.checkMismatch(err) })
	close(r.done)
}

// checkMismatch closes the client if err says that it and the rank cannot read each other's
// messages. Reconnecting would resend the same message forever while every caller waits.
func (s *Session) checkMismatch(err error) {
	if !errors.Is(err, msgr.ErrFeatures) || s.Mismatch != nil {
		return
	}
	s.Mismatch, s.set.Closing = fmt.Errorf("rank %d: %w", s.Rank, err), true
	s.env.Log.Error().Err(s.Mismatch).Msg("the mount stops serving: mount again with a compatible release")
	s.Changed.Wake()
	go s.set.Mismatch() // it waits for this goroutine
}

// run keeps a link to whoever holds the rank. It is an exclusive operation that mostly waits.
func (s *Session) run() {
	t := s.set
	o := s.env.BeginExclusive(nil)
	defer o.End()
	if t.Resumer != nil && !o.Await(t.Resumer.Ready()) {
		return
	}
	const firstPause = 20 * time.Millisecond
	for pause := firstPause; s.needsLink() && t.Denial == nil && !op.Fired(s.env.Closed); {
		changed := t.Net.Changed()
		addr, holder, state := t.Net.Rank(s.Rank)
		ready := state == clustermap.RankActive || s.Known() &&
			(state == clustermap.RankReconnect || state == clustermap.RankRejoin || state == clustermap.RankClientReplay)
		if s.Gone() {
			s.missedStop(o)
		}
		if !ready || addr == "" {
			o.Await(changed)
		} else if r := s.connect(o, addr, holder); r != nil {
			pause = firstPause
			s.stay(o, holder, r)
		} else {
			o.Unlocked(func() {
				select {
				case <-s.env.Closed:
				case <-changed:
				case <-time.After(pause):
					pause = min(2*pause, 500*time.Millisecond)
				}
			})
		}
	}
}

// connect dials, and opens, resumes or reconnects the session. It returns nil if that failed.
func (s *Session) connect(o *op.Op, addr string, holder wire.Instance) *receiver {
	t := s.set
	s.LinkGen++
	r, self, life := &receiver{s, s.LinkGen, make(chan struct{})}, t.Instance, t.Life
	t.Cache.Dialing(o)
	var l Link
	var err error
	o.Unlocked(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		l, err = t.Net.Dial(ctx, addr, self, r)
	})
	if errors.Is(err, msgr.ErrDenied) {
		t.deny(o, err)
	}
	if err != nil {
		s.env.Log.Debug().Err(err).Int32("rank", int32(s.Rank)).Str("addr", addr).Msg("dial rank")
		s.checkMismatch(err)
		return nil
	}
	// After a restart on a fixed port, the holder's successor answers there. The next map would make
	// the client reconnect a second time, and a rank evicts a client that does so.
	net, isNet := l.(NetLink)
	if isNet && net.Peer() != holder && !s.env.Wrong.Has(wrong.AnyDaemonAtAddress) || life != t.Life || !s.needsLink() {
		o.Unlocked(l.Close)
		return nil
	}
	s.setLink(l)
	s.life = life
	s.on(sessiontable.OnLink)
	switch {
	case t.Resumer != nil:
		s.openSent = s.env.Now()
		t.Resumer.Ask(s)
	case s.Known():
		s.reconnect(o)
	default:
		s.openSent = s.env.Now()
		s.save()
		s.Send(&wire.SessionOpen{Instance: t.Instance, Host: t.Host, Features: Features | t.Optional, Previous: s.previous})
	}
	s.Holder = holder
	return r
}

// stay keeps the link until it ends, another daemon takes the rank, or any rank evicts the client.
func (s *Session) stay(o *op.Op, holder wire.Instance, r *receiver) {
	t := s.set
	for s.row().Link && s.link != nil && s.life == t.Life && !op.Fired(r.done) && !op.Fired(s.env.Closed) {
		mapChanged, changed := t.Net.Changed(), s.Changed.Next()
		_, now, state := t.Net.Rank(s.Rank)
		if now != holder && state != clustermap.RankFailed && state != clustermap.RankNone {
			break
		}
		o.Unlocked(func() {
			select {
			case <-r.done:
			case <-mapChanged:
			case <-changed:
			case <-s.env.Closed:
			}
		})
	}
	l := s.setLink(nil)
	s.LinkGen++
	s.on(sessiontable.OnUnlink)
	if s.row().Restarts {
		t.Cache.Evicted(o, true)
	}
	s.Changed.Wake()
	if l != nil {
		o.Unlocked(l.Close)
	}
}

// Declaration tells a new holder of the rank what the client has, in messages of a bounded size.
type Declaration struct {
	s *Session
	m wire.Reconnect
}

// AddCap declares a cap.
func (d *Declaration) AddCap(c wire.ReconnectCap) {
	d.m.Caps = append(d.m.Caps, c)
	d.send(1000)
}

// AddLock declares a file lock, or the wait for one.
func (d *Declaration) AddLock(l wire.ReconnectLock) {
	d.m.Locks = append(d.m.Locks, l)
	d.send(1000)
}

func (d *Declaration) send(atLeast int) {
	if len(d.m.Caps)+len(d.m.Locks) >= atLeast {
		d.s.Send(&wire.Reconnect{Instance: d.s.set.Instance, Oldest: d.s.oldest(), Caps: d.m.Caps, Locks: d.m.Locks})
		d.m = wire.Reconnect{}
	}
}

func (s *Session) reconnect(o *op.Op) {
	d := &Declaration{s: s}
	s.set.Cache.Declare(s, d)
	for _, cl := range s.Reads() {
		r := cl.Req
		if cl.declared = r.Op == wire.OpSetlk && r.Lock.Wait && !cl.Cancelled; cl.declared {
			d.AddLock(wire.ReconnectLock{Ino: r.Ino, Lock: r.Lock, Waiting: true, Tid: r.Tid, WaitedUs: cl.WaitedUs(s.env.Now())})
		}
	}
	d.send(1)
	s.replay(o)
	s.Send(&wire.Reconnect{Instance: s.set.Instance, Oldest: s.oldest(), Last: true, Features: Features | s.set.Optional})
}
