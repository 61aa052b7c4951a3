package server

import (
	"errors"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// accept takes a client's connection.
func (d *Daemon) accept(c *msgr.Conn) msgr.Handler { return d }

func keyOf(c *msgr.Conn) mds.SessionKey { return mds.SessionKey(c.Peer().Instance.Nonce) }

// Frames steps the core with what has arrived on one connection. Clients wait for each other at the
// gate. So a finished journal write, an object or a message of another rank waits for one of them,
// not for all.
func (d *Daemon) Frames(c *msgr.Conn, batch []msgr.Frame) {
	key, inst := keyOf(c), c.Peer().Instance
	if inst.Kind == wire.KindMDS {
		d.peerFrames(c, batch)
		return
	}
	var touched []*msgr.Conn
	d.poll()
	first := true
	begin := func() bool {
		d.mu.Lock()
		return !d.refused[c] && (d.conns[key] == c || first && d.adopt(c))
	}
	step := func(i int) (pause bool) {
		f := &batch[i]
		d.stats.Frames++
		d.event(mds.Event{Kind: mds.FromSession, Session: key, Tid: f.Tid, Msg: f.Msg, Instance: inst, Identity: c.Identity(),
			More: i < len(batch)-1})
		return d.poller.due()
	}
	end := func() {
		touched = d.takeTouched()
		d.mu.Unlock()
	}
	for ; len(batch) > 0; first = false {
		served := d.gate.serve(key, len(batch), begin, step, end)
		batch = batch[served:]
		if flush(touched, c); len(batch) > 0 { // after the last message, msgr flushes c itself
			d.poll()
		}
	}
}

// adopt makes c the connection of its session, unless its mount process has a successor.
func (d *Daemon) adopt(c *msgr.Conn) bool {
	key := keyOf(c)
	old := d.conns[key]
	if old != nil && c.Peer().Instance.Precedes(old.Peer().Instance) {
		return false
	}
	if d.conns[key] = c; old != nil {
		go old.Close()
		d.event(mds.Event{Kind: mds.SessionGone, Session: key}) // the new link begins anew
	}
	return true
}

// Closed: the session's transport ended for good.
func (d *Daemon) Closed(c *msgr.Conn, err error) {
	key := keyOf(c)
	d.gate.forget(key)
	d.mu.Lock()
	delete(d.refused, c)
	if d.conns[key] == c {
		delete(d.conns, key)
		if errors.Is(err, msgr.ErrDenied) {
			d.event(mds.Event{Kind: mds.SessionDenied, Session: key})
		}
		d.event(mds.Event{Kind: mds.SessionGone, Session: key})
	}
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// event steps the core, or keeps the event for the core to come.
func (d *Daemon) event(ev mds.Event) {
	if d.rank == nil {
		d.keepEarly(ev)
		return
	}
	d.step(ev)
}

// maxEarly limits the events that are kept while the rank is being made.
const maxEarly = 10_000

// keepEarly keeps such an event. Clients may fill half of the room. One that sends more loses its
// connection, so that it repeats its messages.
func (d *Daemon) keepEarly(ev mds.Event) {
	switch {
	case d.ended:
	case ev.Kind == mds.FromSession && len(d.early) >= maxEarly/2:
		if c := d.conns[ev.Session]; !d.refused[c] {
			d.log.Warn().Stringer("peer", c.Peer()).Msg("disconnected: too many messages wait for a rank")
			d.refused[c] = true
			go c.Close()
		}
	case len(d.early) < maxEarly:
		d.early = append(d.early, ev)
	}
}

// enter is event for those who do not hold the lock.
func (d *Daemon) enter(ev mds.Event) {
	d.poller.takeTurns(d.poll)
	d.mu.Lock()
	d.event(ev)
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// poll gives other connections a chance, if the rank has been busy for a while.
func (d *Daemon) poll() {
	if err := d.poller.pollIfDue(); err != nil && d.ctx.Err() == nil {
		d.log.Warn().Err(err).Msg("cannot poll the network between two steps")
	}
}

func (d *Daemon) takeTouched() []*msgr.Conn {
	t := d.touched
	d.touched = nil
	return t
}

func flush(touched []*msgr.Conn, but *msgr.Conn) {
	for _, c := range touched {
		if c != but {
			c.Flush()
		}
	}
}

// step applies one event and acts on its effects. The lock is held.
func (d *Daemon) step(ev mds.Event) {
	if d.ended {
		return
	}
	if ev.Kind == mds.Maps && ev.OSDMap != nil {
		d.osdEpoch = ev.OSDMap.Epoch
	}
	// A recovering rank must know that a PG is unconfirmed before it acts on what it has read there.
	if ev.Kind == mds.ObjectDone && d.state != clustermap.RankActive && d.mon.OSDMap().Epoch > d.osdEpoch {
		d.step(mds.Event{Kind: mds.Maps, OSDMap: d.mon.OSDMap()})
		d.step(ev)
		return
	}
	ev.Now = now()
	began := time.Now()
	wall, agreed := d.agreed.Correct(began, ev.Now)
	ev.Wall, ev.WallAgreed = wire.TimeOf(wall), agreed
	ev.Muted = ev.Now >= d.lease.Load() || ev.Now < d.quiet
	ev.LastStepNs, ev.BusyNs = d.busy.take(ev.Now)
	ev.LagNs = d.lag.at(ev.Now, ev.LagNs)
	d.stats.Steps++
	eff := d.rank.Step(ev)
	d.lag.expect(eff.NextTick, ev.Now)
	for i := range eff.Logs {
		d.log.WithLevel(level(eff.Logs[i].Level)).Msg(eff.Logs[i].Text)
	}
	if eff.Exit != nil {
		d.damagedLocked(eff.Exit)
		return
	}
	for i := range eff.Journal {
		d.writeJournal(&eff.Journal[i])
	}
	for i := range eff.Objects {
		d.operate(&eff.Objects[i])
	}
	if len(eff.Sends)+len(eff.Hangup) > 0 {
		d.sends(eff.Sends, eff.Hangup, ev.Now)
	}
	if len(eff.Peers) > 0 {
		d.toPeers(eff.Peers, ev.Now)
	}
	for i := range eff.Blocklist {
		d.wg.Add(1)
		go d.blocklist(eff.Blocklist[i])
	}
	if eff.AllowSnapshots {
		d.wg.Go(d.allowSnapshots)
	}
	if events := eff.Events; len(events) > 0 {
		d.wg.Go(func() { d.reportEvents("snapshot-events", events) })
	}
	if events := eff.ClientEvents; len(events) > 0 {
		d.wg.Go(func() { d.reportClientEvents(events) })
	}
	if eff.State != d.state {
		d.stateChanged(eff.State)
	}
	d.arm(eff.NextTick, ev.Now)
	took := time.Since(began)
	d.stepCosts.add(took, eff.Work)
	d.busy.stepped(took, eff.Work)
	d.poller.worked(took)
}

func level(l mds.LogLevel) zerolog.Level {
	return [...]zerolog.Level{zerolog.DebugLevel, zerolog.InfoLevel, zerolog.WarnLevel, zerolog.ErrorLevel}[l]
}

// sends hands messages to their connections while the lease holds; else they wait in order.
func (d *Daemon) sends(list []mds.Send, hangup []mds.SessionKey, at int64) {
	if at >= d.lease.Load() || d.isQuiet(at) || len(d.held) > 0 {
		d.held = append(d.held, list...)
		d.hangup = append(d.hangup, hangup...)
		return
	}
	for i := range list {
		d.sendOne(&list[i])
	}
	for _, k := range hangup {
		d.hang(k)
	}
}

// toPeers is sends for other ranks.
func (d *Daemon) toPeers(list []mds.PeerSend, at int64) {
	if at >= d.lease.Load() || d.isQuiet(at) || len(d.heldFor) > 0 {
		d.heldFor = append(d.heldFor, list...)
		return
	}
	d.sendPeers(list)
}

func (d *Daemon) sendOne(s *mds.Send) {
	c := d.conns[s.To]
	if c == nil {
		return // it went away; what it must know it hears when it comes back
	}
	if err := c.Send(s.Tid, s.Msg); err != nil {
		d.log.Warn().Err(err).Stringer("peer", c.Peer()).Stringer("type", s.Msg.WireType()).Msg("send")
		go c.Close()
		return
	}
	d.touch(c)
}

// touch notes that something was queued on a connection. It may be listed twice: a second flush
// costs less than a search among the hundreds of connections that one commit touches.
func (d *Daemon) touch(c *msgr.Conn) {
	if n := len(d.touched); n == 0 || d.touched[n-1] != c {
		d.touched = append(d.touched, c)
	}
}

func (d *Daemon) hang(k mds.SessionKey) {
	c := d.conns[k]
	if c == nil {
		return
	}
	// The last words leave first; the client ends the connection, or we do a little later.
	time.AfterFunc(time.Second, c.Close)
}

// release lets out what waited for the lease.
func (d *Daemon) release(at int64) {
	if len(d.held)+len(d.hangup)+len(d.heldFor) == 0 || at >= d.lease.Load() || d.isQuiet(at) {
		return
	}
	held, hangup := d.held, d.hangup
	d.held, d.hangup = nil, nil
	d.sends(held, hangup, at)
	peers := d.heldFor
	d.heldFor = nil
	d.sendPeers(peers)
}

// arm sets the one timer to when the core next wants to be called.
func (d *Daemon) arm(at, from int64) {
	if at == 0 {
		return
	}
	if d.timer == nil {
		d.timerAt = at
		d.timer = time.AfterFunc(time.Duration(max(at-from, 0)), d.tick)
		return
	}
	// Ticks that come too early cost little, and moving the timer at every step costs more.
	if d.timerAt > from && d.timerAt <= at {
		return
	}
	d.timerAt = at
	d.timer.Reset(time.Duration(max(at-from, int64(time.Millisecond))))
}

func (d *Daemon) tick() {
	d.mu.Lock()
	d.timerAt = 0
	d.release(now())
	d.event(mds.Event{Kind: mds.Tick, LagNs: d.gate.longestWaitNs()})
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// writeJournal writes one run of the journal to its objects.
func (d *Daemon) writeJournal(w *mds.JournalWrite) {
	d.stats.JournalWrites++
	d.stats.JournalBytes += uint64(len(w.Bytes))
	off := w.Off
	pieces := journal.Pieces(off, len(w.Bytes))
	began := time.Now()
	done := func(lowSpace bool) { d.journaled(off, time.Since(began), lowSpace) }
	if len(pieces) > 1 {
		left := len(pieces)
		whole := done
		done = func(lowSpace bool) {
			d.mu.Lock()
			left--
			last := left == 0
			d.mu.Unlock()
			if last {
				whole(lowSpace)
			}
		}
	}
	for _, p := range pieces {
		obj := wire.ObjectID{Pool: d.metaPool(), Name: journal.ObjectName(d.journalPrefix(), p.Index)}
		ops := []wire.ObjOp{{Kind: wire.ObjWrite, Off: uint64(p.Off), Data: w.Bytes[p.Skip : p.Skip+p.Len]}}
		d.writePiece(obj, ops, d.rank.Barrier(), done)
	}
}

// journaled tells the core that a run of the journal is durable.
func (d *Daemon) journaled(off journal.Pos, took time.Duration, lowSpace bool) {
	d.mu.Lock()
	d.journalTook.Add(int64(took))
	d.event(mds.Event{Kind: mds.JournalDone, Off: off, LowSpace: lowSpace})
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// fullRetry is how long a write waits that found even the OSDs' reserve used up.
const fullRetry = 200 * time.Millisecond

// writePiece writes one object's part of the journal. When even the reserve is full it waits for
// space: what was promised is in memory and in the clients' hands, and purging gives space back.
func (d *Daemon) writePiece(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done func(lowSpace bool)) {
	d.obj.Submit(obj, ops, objecter.Options{FullTry: true, Barrier: barrier}, func(r objecter.Result, err error) {
		switch {
		case err != nil:
			go d.lost(err)
		case r.Errno == uint32(syscall.ENOSPC):
			d.awaitSpace(obj, func() { d.writePiece(obj, ops, barrier, done) })
		case r.Errno != 0:
			go d.fail(errnoError("write journal", obj, r.Errno))
		default:
			done(r.LowSpace)
		}
	})
}

// operate submits an object operation of the core.
func (d *Daemon) operate(op *mds.ObjectOp) {
	d.stats.Objects++
	token := op.Token
	opt := objecter.Options{FullTry: op.FullTry, Barrier: op.Barrier, Keep: op.Keep, Snap: op.Snap, Other: op.Other}
	done := func(r objecter.Result) {
		d.enter(mds.Event{Kind: mds.ObjectDone, Token: token, Errno: r.Errno, Res: r.Ops})
	}
	if mutates(op.Ops) {
		d.writer.write(op.Obj, &objectWrite{ops: op.Ops, opt: opt, done: done})
		return
	}
	d.obj.Submit(op.Obj, op.Ops, opt, func(r objecter.Result, err error) {
		if err != nil {
			go d.lost(err)
			return
		}
		done(r)
	})
}

// awaitSpace calls retry after a write to obj was refused with ENOSPC.
func (d *Daemon) awaitSpace(obj wire.ObjectID, retry func()) {
	d.log.Warn().Stringer("object", obj).Msg("the OSDs are full beyond their reserve: the rank waits for space; enlarge or add OSDs")
	time.AfterFunc(fullRetry, retry)
}

// stateChanged tells the monitors at once.
func (d *Daemon) stateChanged(s clustermap.RankState) {
	d.log.Info().Stringer("state", s).Int64("since_assigned_ms", (now()-d.madeAt)/1e6).Msg("rank")
	d.state = s
	if s == clustermap.RankStopped {
		close(d.stopped)
		if !d.stopping {
			d.stopping = true
			d.wg.Add(1)
			go d.retired()
		}
	}
	d.beaconNow()
}

func (d *Daemon) beaconNow() {
	select {
	case d.nudge <- struct{}{}:
	default:
	}
}
