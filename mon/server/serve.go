package server

import (
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const tickEvery = 100 * time.Millisecond

// conn is a daemon's or client's connection while this monitor leads.
type conn struct {
	id ConnID
	c  *msgr.Conn

	// Guarded by Daemon.mu.
	subscribed bool
	held
	turn turn
}

// held is what a subscriber has, or will have when all that was sent has arrived.
type held struct {
	osd        wire.Epoch // newest sent
	firstOSD   wire.Epoch // the first that it had or got; all that is known if it cannot use a delta
	largeWhole bool       // the newest was sent as a large whole map, which a second copy would not improve
	fs         wire.Epoch
	mon        wire.Epoch
	voters     *wire.MonVoters
	keys       *keyring.Roster
	settings   *wire.Settings
	rates      *wire.RateLimits
}

// ConnID names a connection to the core.
type ConnID = mon.ConnID

// proposal waits for raft.
type proposal struct {
	term uint64
	mon.Proposal
	done chan<- error // of the shell's own proposal; buffered
}

type verifyJob struct{ term, raftTerm, n uint64 }

type handler struct{ d *Daemon }

func (d *Daemon) accept(*msgr.Conn) msgr.Handler { return handler{d} }

// Frames steps the core through a batch under one lock.
func (h handler) Frames(c *msgr.Conn, batch []msgr.Frame) {
	d := h.d
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		f := &batch[i]
		if h.quorum(c, f) {
			continue
		}
		if d.leader == nil {
			_ = c.Send(f.Tid, &wire.MonNotLeader{Leader: d.leaderAddr()})
			continue
		}
		switch f.Msg.(type) {
		case *wire.OSDBoot, *wire.OSDStats:
			d.hasOSDs.Store(true)
		}
		cn := d.known(c)
		if m, ok := f.Msg.(*wire.MonSubscribe); ok {
			d.subscribe(cn, m, f.Tid)
			continue
		}
		if d.keyCommand(c, f) || d.refuseSetting(c, f) || refuseRateReport(c, f) || d.report(d.leader, c, f) || d.planned(c, f) || d.eventsCommand(c, f) {
			continue
		}
		d.step(mon.Message{From: cn.id, Peer: c.Peer().Instance, Tid: f.Tid, Msg: f.Msg, Level: c.Level()})
	}
	d.flushAll(c)
}

// quorum answers what monitors ask each other. Letting one in takes several commits, so a
// goroutine does it; the joiner asks one question at a time.
func (h handler) quorum(c *msgr.Conn, f *msgr.Frame) bool {
	switch m := f.Msg.(type) {
	case *wire.MonHello:
		if m.Standing != nil {
			h.d.checkOwnStore(c.Peer().Addr, m.Standing)
			if h.d.leadsHere(m.Standing) {
				h.d.loop(func() { h.d.copyOffices(m.Standing) }) // it may write to the disk
			}
		}
		_ = c.Send(f.Tid, h.d.standing())
	case *wire.MonJoin:
		if h.d.leader == nil {
			return false
		}
		if no := h.d.refuseOldJoiner(c, m); no != nil {
			_ = c.Send(f.Tid, no)
			break
		}
		tid := f.Tid
		h.d.loop(func() { _ = c.SendNow(tid, h.d.admit(m)) })
	case *wire.MonCommand:
		if reply := answerTime(m); reply != nil {
			_ = c.Send(f.Tid, reply)
			break
		}
		r, ok := parseRemoval(m)
		if !ok || h.d.leader == nil {
			return false
		}
		tid := f.Tid
		r.caller = c.Identity()
		h.d.loop(func() { _ = c.SendNow(tid, h.d.answerRemoval(r)) })
	default:
		return false
	}
	return true
}

// Closed tells the core.
func (h handler) Closed(c *msgr.Conn, _ error) {
	d := h.d
	d.mu.Lock()
	defer d.mu.Unlock()
	cn, ok := c.User().(*conn)
	if !ok || d.conns[cn.id] != cn {
		return
	}
	delete(d.conns, cn.id)
	delete(d.flush, cn)
	d.mapQueue.leave(&cn.turn)
	if d.leader != nil {
		d.step(mon.Gone{From: cn.id})
		d.flushAll(nil)
	}
}

// known gives a connection its number, anew after each change of leadership.
func (d *Daemon) known(c *msgr.Conn) *conn {
	if cn, ok := c.User().(*conn); ok && d.conns[cn.id] == cn {
		return cn
	}
	d.lastID++
	cn := &conn{id: d.lastID, c: c, turn: newTurn(d.lastID, c)}
	c.SetUser(cn)
	d.conns[cn.id] = cn
	return cn
}

// step runs the core and does what it wants; with mu held.
func (d *Daemon) step(ev mon.Event) {
	d.leader.SetUnixTime(d.timeOfDay().Unix())
	eff := d.leader.Step(d.now(), ev)
	for _, s := range eff.Send {
		d.stampTime(s.Msg)
		if cn := d.conns[s.To]; cn != nil {
			_ = cn.c.Send(s.Tid, s.Msg) // a connection that broke asks again on its next one
			d.flush[cn] = struct{}{}
		}
	}
	for _, p := range eff.Propose {
		d.queue = append(d.queue, proposal{term: d.term, Proposal: p})
	}
	if len(eff.Propose) > 0 {
		poke(d.queued)
	}
	if eff.Yield != "" {
		select {
		case d.unfit <- eff.Yield:
		default:
		}
	}
	if eff.Verify != 0 {
		d.job = verifyJob{d.term, d.raftTerm, eff.Verify} // the core asks for one at a time; one of an earlier term is moot
		poke(d.verify)
	}
}

// flushAll writes to every connection that got something, except the one whose reader does.
func (d *Daemon) flushAll(own *msgr.Conn) {
	for cn := range d.flush {
		if cn.c != own {
			cn.c.Flush()
		}
		delete(d.flush, cn)
	}
}

// event steps the core from one of the loops, if it is still the one meant.
func (d *Daemon) event(term uint64, ev mon.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.leader == nil || term != d.term {
		return
	}
	d.step(ev)
	d.flushAll(nil)
}

// proposer hands proposals to raft, all that are queued at once, and their outcomes to the
// core in raft's order.
func (d *Daemon) proposer() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.queued:
		}
		d.mu.Lock()
		ps := d.queue
		d.queue = nil
		d.mu.Unlock()
		type future interface {
			Error() error
			Response() any
		}
		fs := make([]future, len(ps))
		for i, p := range ps {
			d.log.Debug().Stringer("change", p.Change).Msg("proposed")
			fs[i] = d.propose(p.Change)
		}
		for i, f := range fs {
			ev := mon.Committed{ID: ps[i].ID}
			if ev.Err = d.await(f); ev.Err == nil {
				a := f.Response().(applied)
				ev.State, ev.Err = a.state, a.err
				if a.err != nil {
					d.log.Debug().Err(a.err).Msg("refused")
				} else {
					d.log.Debug().Stringer("change", ps[i].Change).Uint64("osd", uint64(a.state.OSD.Epoch)).Uint64("fs", uint64(a.state.FS.Epoch)).Msg("committed")
				}
			}
			d.event(ps[i].term, ev)
			if ps[i].done != nil {
				ps[i].done <- ev.Err
			}
		}
	}
}

// verifier confirms the leadership for beacon acks (rule LS).
func (d *Daemon) verifier() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.verify:
			d.mu.Lock()
			j := d.job
			d.mu.Unlock()
			if d.confirmLeadership(j.raftTerm) {
				d.event(j.term, mon.Verified{Verify: j.n})
			}
		}
	}
}

func (d *Daemon) ticker() {
	t := time.NewTicker(tickEvery)
	defer t.Stop()
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-t.C:
			d.mu.Lock()
			if d.leader != nil {
				d.step(mon.Tick{})
				d.flushAll(nil)
			} else {
				d.fenceAges.Follow(d.cfg.Settings, d.now(), d.fsm.now())
			}
			d.mu.Unlock()
		}
	}
}
