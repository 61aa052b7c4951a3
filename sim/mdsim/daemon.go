package mdsim

import (
	"cmp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// daemon is one metadata daemon: a core while it has a rank, and what mds/server does around it, as far as it
// matters for the promises: output waits for the lease (LS), who is replaced begins a new life, sessions with
// clients and ranks are in order until somebody dies.
type daemon struct {
	w    *World
	num  int
	name string
	life int // counts what it has been, deaths included
	up   bool
	inst wire.Instance
	core *mds.Rank
	rank wire.Rank

	follower *follower

	prefix   string
	assigned wire.Epoch
	state    clustermap.RankState
	lease    int64 // it may answer until then
	quiet    int64 // … and not before
	heldTo   []mds.Send
	heldFor  []mds.PeerSend
	hangups  []mds.SessionKey
	tickAt   int64
	early    []mds.Event

	osdmap *clustermap.OSDMap
	fsmap  *clustermap.FSMap
	making bool
	asking uint64 // of inode numbers
	beacon uint64
	sentAt map[uint64]int64
	blocks map[uint64]mds.BlocklistAsk // asked of the monitors, by tid
	tid    uint64
	deaf   bool // no word passes between it and the monitors

	links map[mds.SessionKey]*link // from clients
	lines map[wire.Rank]*line      // toward other ranks
	objAt map[wire.ObjectID]int64
	lost  *lost

	frozen int64 // until
	inbox  []func()
}

func (w *World) newDaemon() *daemon {
	d := &daemon{w: w, num: len(w.daemons), name: string(rune('a' + len(w.daemons)))}
	w.daemons = append(w.daemons, d)
	return d
}

func (w *World) draw() uint64 {
	w.nonce++
	return w.nonce
}

// start begins a life, as a standby.
func (d *daemon) start() {
	w := d.w
	d.life++
	d.up = true
	d.inst = wire.Instance{Kind: wire.KindMDS, Num: uint32(d.num), Nonce: w.draw()}
	d.follower = nil
	d.core, d.rank, d.state = nil, wire.NoRank, clustermap.RankBoot
	d.lease, d.quiet, d.tickAt, d.assigned, d.beacon, d.asking = 0, 0, 0, 0, 0, 0
	d.heldTo, d.heldFor, d.hangups, d.early, d.inbox = nil, nil, nil, nil, nil
	d.making, d.sentAt, d.blocks = false, map[uint64]int64{}, map[uint64]mds.BlocklistAsk{}
	d.links, d.lines, d.objAt = map[mds.SessionKey]*link{}, map[wire.Rank]*line{}, map[wire.ObjectID]int64{}
	d.lost = &lost{objs: map[wire.ObjectID]bool{}}
	d.osdmap, d.fsmap = w.mon.state.OSD, w.mon.state.FS
	w.mon.conns[d.conn()] = d.heard
	w.say("mds.%s lives as %v", d.name, d.inst)
	d.beacons(d.life)
}

func (d *daemon) conn() mon.ConnID { return mon.ConnID(d.inst.Nonce) }

// die ends a life: nothing more is done by it, and what it had said or written last may arrive or not.
func (d *daemon) die(why string) {
	if !d.up {
		return
	}
	w := d.w
	w.say("mds.%s (rank %d) dies: %s", d.name, d.rank, why)
	w.res.Deaths++
	d.up = false
	d.life++
	d.core = nil
	d.frozen, d.inbox = 0, nil
	d.lost.odds = []float64{0, 0.5, 1}[w.rng.IntN(3)]
	delete(w.mon.conns, d.conn())
	if w.mon.leader != nil {
		gone := d.conn()
		w.after(w.between(ms, 20*ms), func() { w.mon.step(mon.Gone{From: gone}) })
	}
	for _, l := range d.sortedLinks() {
		l.broken()
	}
	for _, l := range d.sortedLines() {
		w.sever(&l.out)
	}
}

// crash is die with a successor of the same name later.
func (d *daemon) crash(why string, away int64) {
	if !d.up {
		return
	}
	d.die(why)
	life := d.life
	d.w.after(away, func() {
		if d.life == life {
			d.start()
		}
	})
}

// replaced: another one has the rank. The process goes on and begins anew.
func (d *daemon) replaced() {
	if d.up {
		d.w.res.Deposed++
		d.crash("it was replaced", d.w.between(ms, 50*ms))
	}
}

// mayDie lets the daemon die with a probability, at a place where its death is of interest.
func (d *daemon) mayDie(p float64, why string) bool {
	w := d.w
	if w.healed || !w.dice(p) || !d.up {
		return false
	}
	d.crash(why, w.away())
	if w.dice(w.killBoth) { // somebody else with it
		if o := w.daemons[w.rng.IntN(len(w.daemons))]; o.core != nil {
			o.crash("together with mds."+d.name, w.away())
		}
	}
	return true
}

// do runs something in the process, later when that is frozen.
func (d *daemon) do(f func()) {
	if d.frozen > d.w.now {
		d.inbox = append(d.inbox, f)
		return
	}
	f()
}

func (d *daemon) freeze(t int64) {
	w, life := d.w, d.life
	if !d.up || d.frozen > w.now {
		return
	}
	w.say("mds.%s (rank %d) is frozen for %d ms", d.name, d.rank, t/ms)
	d.frozen = w.now + t
	w.at(d.frozen, func() {
		if d.life != life {
			return
		}
		d.frozen = 0
		in := d.inbox
		d.inbox = nil
		for _, f := range in {
			if d.life != life {
				return
			}
			f()
		}
	})
}

// event steps the core, or keeps the event for the core to come.
func (d *daemon) event(ev mds.Event) {
	switch {
	case !d.up:
	case d.core == nil:
		d.early = append(d.early, ev)
	default:
		d.step(ev)
	}
}

func (d *daemon) step(ev mds.Event) {
	w := d.w
	w.res.Steps++
	ev.Now, ev.Wall = w.now, wire.Time{Sec: w.now / 1e9, Nsec: uint32(w.now % 1e9)}
	life := d.life
	before := d.core.Freezes().Pieces
	_, balanced := d.core.Load()
	ev.Muted = !d.mayAnswer()
	if w.opt.BeforeStep != nil {
		w.opt.BeforeStep(d.core)
	}
	eff := d.core.Step(ev)
	w.traceEffects(d.rank, eff)
	if bound := cmp.Or(w.opt.MaxWork, mds.MaxStepWork); eff.Work > bound {
		w.fail("rank %d: a step did %d units of work; the bound is %d", d.rank, eff.Work, bound)
	}
	if w.res.Steps%16 == 0 {
		w.judgeReplicas(d)
	}
	w.res.Pieces += int(d.core.Freezes().Pieces - before)
	_, counts := d.core.Load()
	w.res.Placed += int(counts.Placed - balanced.Placed)
	for _, l := range eff.Logs {
		if l.Level == mds.LogError && strings.Contains(l.Text, "locker:") {
			w.fail("rank %d: %s", d.rank, l.Text) // a word of a protocol that nobody should say (2.7)
		}
	}
	if w.opt.Verbose != nil {
		for _, l := range eff.Logs {
			w.say("mds.%s (rank %d): %s", d.name, d.rank, l.Text)
		}
	}
	if eff.Exit != nil {
		w.fail("rank %d cannot go on: %v", d.rank, eff.Exit)
		return
	}
	if len(eff.Journal) > 0 && d.mayDie(w.killJournal, "before a journal write") {
		return
	}
	for _, j := range eff.Journal {
		d.journal(j.Off, slices.Clone(j.Bytes))
	}
	for _, o := range eff.Objects {
		token := o.Token
		d.submitOrFail(o, func(errno uint32, res []wire.ObjResult) {
			d.event(mds.Event{Kind: mds.ObjectDone, Token: token, Errno: errno, Res: res})
		})
	}
	d.say(eff.Sends, eff.Hangup, eff.Peers)
	if d.life != life {
		return // it died with a word on its lips
	}
	for _, b := range eff.Blocklist {
		d.tid++
		d.blocks[d.tid] = b
		d.askBlock(d.tid, life)
	}
	if eff.State != d.state {
		w.say("mds.%s: rank %d is %v", d.name, d.rank, eff.State)
		d.state = eff.State
		if eff.State == clustermap.RankStopped {
			d.stopped()
			return
		}
		d.sendBeacon()
	}
	d.arm(eff.NextTick)
}

func (d *daemon) journaled(off journal.Pos) { d.event(mds.Event{Kind: mds.JournalDone, Off: off}) }

func (d *daemon) arm(at int64) {
	if at == 0 || d.tickAt > d.w.now && d.tickAt <= at {
		return
	}
	at = max(at, d.w.now+ms)
	d.tickAt = at
	life := d.life
	d.w.at(at, func() {
		if d.life == life && d.tickAt == at {
			d.do(func() {
				d.tickAt = 0
				d.release()
				d.event(mds.Event{Kind: mds.Tick})
			})
		}
	})
}

// mayAnswer is rule LS. The process may have been asleep since it looked at its clock; not here.
func (d *daemon) mayAnswer() bool {
	return d.w.now < d.lease && d.w.now >= d.quiet || d.w.opt.NoLease
}

// say lets words out while the lease holds; else they wait in order.
func (d *daemon) say(sends []mds.Send, hangups []mds.SessionKey, peers []mds.PeerSend) {
	if !d.mayAnswer() || len(d.heldTo)+len(d.heldFor) > 0 {
		d.heldTo = append(d.heldTo, sends...)
		d.hangups = append(d.hangups, hangups...)
		d.heldFor = append(d.heldFor, peers...)
		return
	}
	life := d.life
	for _, s := range sends {
		if l := d.links[s.To]; l != nil {
			if d.mayDie(d.w.killSend, "before a word to a client") {
				return
			}
			l.toClient(s.Tid, s.Msg)
		}
	}
	for _, k := range hangups {
		if l := d.links[k]; l != nil {
			d.w.after(100*ms, l.broken)
		}
	}
	for _, p := range peers {
		d.tellPeer(p)
		if d.life != life {
			return
		}
	}
}

func (d *daemon) release() {
	if len(d.heldTo)+len(d.heldFor)+len(d.hangups) > 0 && d.mayAnswer() {
		s, h, p := d.heldTo, d.hangups, d.heldFor
		d.heldTo, d.hangups, d.heldFor = nil, nil, nil
		d.say(s, h, p)
	}
}

// ---- the monitors ------------------------------------------------------------------------

func (d *daemon) beacons(life int) {
	if d.life != life {
		return
	}
	d.do(d.sendBeacon)
	d.w.after(d.w.grace/3, func() { d.beacons(life) })
}

func (d *daemon) reported() clustermap.RankState {
	if d.core == nil {
		return clustermap.RankBoot
	}
	if in := d.fsmap.Ranks[d.rank]; in.State == clustermap.RankCreating && d.state != clustermap.RankActive {
		return clustermap.RankCreating
	}
	switch d.state {
	case clustermap.RankBoot:
		return clustermap.RankReplay
	case clustermap.RankStopped:
		return clustermap.RankStopping
	}
	return d.state
}

func (d *daemon) sendBeacon() {
	if !d.up || d.deaf {
		return
	}
	d.beacon++
	d.sentAt[d.beacon] = d.w.now
	m := &wire.MDSBeacon{Seq: d.beacon, Name: d.name, Instance: d.inst, Addr: d.name, Rank: d.rank, State: uint8(d.reported()), Format: mds.CurrentFormat}
	if m.CanFollow = d.w.follow; d.follower != nil {
		m.Follows = d.follower.rank + 1
	}
	if d.core != nil {
		m.Subtrees = uint32(d.core.Owned())
	}
	d.w.mon.tell(d.conn(), d.inst, 0, m)
}

// stopped: the rank has ended cleanly; the process stands by again.
func (d *daemon) stopped() {
	w := d.w
	m := &wire.MDSBeacon{Seq: 1 << 62, Name: d.name, Instance: d.inst, Addr: d.name, Rank: d.rank, State: uint8(clustermap.RankStopped), Subtrees: uint32(d.core.Left())}
	d.core = nil
	w.res.Stopped++
	w.mon.tell(d.conn(), d.inst, 0, m)
	life := d.life
	w.after(w.between(70*ms, 150*ms), func() { // all that it said has left it
		if d.life == life {
			d.crash("its rank has stopped", 10*ms)
		}
	})
}

func (d *daemon) askBlock(tid uint64, life int) {
	b, open := d.blocks[tid]
	if d.life != life || !open {
		return
	}
	d.w.mon.tell(d.conn(), d.inst, tid, &wire.BlocklistAdd{Instance: b.Instance, Reason: b.Reason})
	d.w.after(300*ms, func() { d.askBlock(tid, life) })
}

// heard is what the monitors say.
func (d *daemon) heard(tid uint64, m wire.Message) {
	life := d.life
	if d.deaf {
		return
	}
	d.do(func() {
		if d.life != life {
			return
		}
		switch m := m.(type) {
		case *wire.MDSBeaconAck:
			if m.Replaced {
				d.replaced()
				return
			}
			if sent, ok := d.sentAt[m.Seq]; ok {
				delete(d.sentAt, m.Seq)
				d.lease = max(d.lease, sent+d.w.grace)
				if d.release(); m.Rank == wire.NoRank && d.life == life {
					d.follow(m.Follow - 1)
				}
			}
		case *wire.MonReply:
			if b, ok := d.blocks[tid]; ok && m.Errno == 0 {
				delete(d.blocks, tid)
				d.event(mds.Event{Kind: mds.Blocklisted, Instance: b.Instance, Epoch: m.Epoch})
			}
		case *wire.InoRangeReply:
			if d.making && tid == d.asking && m.Errno == 0 {
				d.takeOver([]uint64{m.Range})
			}
		}
	})
}

// mapped takes the newest maps.
func (d *daemon) mapped(o *clustermap.OSDMap, f *clustermap.FSMap) {
	if !d.up || d.deaf {
		return
	}
	life := d.life
	d.do(func() {
		if d.life != life || !newer(d.fsmap, f) && o.Epoch <= d.osdmap.Epoch {
			return
		}
		if newer(d.fsmap, f) {
			d.fsmap = f
		}
		if o.Epoch > d.osdmap.Epoch {
			d.osdmap = o
		}
		if d.osdmap.IsBlocklisted(d.inst) {
			d.replaced()
			return
		}
		rank, in, holds := d.fsmap.Holder(d.inst)
		switch {
		case d.core != nil && !holds && d.fsmap.Epoch > d.assigned:
			d.replaced()
		case d.core != nil:
			d.step(mds.Event{Kind: mds.Maps, OSDMap: d.osdmap, FSMap: d.fsmap})
		case holds && !d.making:
			d.making, d.rank = true, rank
			if in.LeaseWait {
				d.quiet = d.w.now + d.w.grace + d.w.grace/100
			}
			if len(in.InoRanges) > 0 {
				d.takeOver(in.InoRanges)
				return
			}
			d.askRange(life)
		}
	})
}

func (d *daemon) askRange(life int) {
	if d.life != life || d.core != nil {
		return
	}
	d.tid++
	d.asking = d.tid
	d.w.mon.tell(d.conn(), d.inst, d.tid, &wire.InoRange{Rank: d.rank, Instance: d.inst})
	d.w.after(300*ms, func() { d.askRange(life) })
}

// make starts the core.
func (d *daemon) make(ranges []uint64, newRank func(mds.Config) *mds.Rank) {
	w := d.w
	in := d.fsmap.Ranks[d.rank]
	if d.core != nil || in.Daemon.Instance != d.inst { // it may have been replaced while it caught up
		return
	}
	d.assigned, d.prefix = in.Assigned, mds.JournalPrefix(d.rank)
	d.core = newRank(mds.Config{
		Rank: d.rank, Instance: d.inst, Incarnation: journal.Incarnation(in.Assigned), MetaPool: metaPool, DataPool: dataPool,
		ObjectSize: 1 << 12, Create: !in.Created, InoRanges: ranges, Barrier: max(in.FencedAt, d.osdmap.Epoch), Epoch: in.Assigned, QuietUntil: d.quiet,
		ValidityNs: w.validity, RevokeNs: w.revoke, GraceNs: w.grace, NestLagNs: 100 * ms, LingerNs: w.linger, SafeRideNs: w.linger,
		SegmentBytes: w.segment, MaxSegments: 3, CacheBytes: w.cache, LogLevel: w.logLevel(), Balance: w.balance || w.opt.Loans, BalanceNames: w.balanceNames, BalanceNs: 100 * ms, BalanceGain: 0.01, BalanceLoad: 0.001, Faults: w.opt.Faults, Wrong: w.opt.Wrong, Check: w.opt.Walk,
		DirSplit: w.dirSplit, DirMerge: 1, ExportNames: w.exportNames, GrantBatch: w.grantBatch,
	})
	w.res.Lives++
	d.step(mds.Event{Kind: mds.Maps, OSDMap: d.osdmap, FSMap: d.fsmap})
	d.step(mds.Event{Kind: mds.Start})
	early := d.early
	d.early = nil
	for _, ev := range early {
		d.event(ev)
	}
}

func (w *World) logLevel() mds.LogLevel {
	if w.opt.Verbose != nil {
		return mds.LogInfo
	}
	return mds.LogError
}

// ---- other ranks -------------------------------------------------------------------------

// line is the session toward another rank's holder: one way.
type line struct {
	to   *daemon
	life int // of the other side
	out  lane
}

func (d *daemon) sortedLines() (out []*line) {
	for r := range wire.Rank(maxRanks) {
		if l := d.lines[r]; l != nil {
			out = append(out, l)
		}
	}
	return out
}

func (d *daemon) sortedLinks() (out []*link) {
	for _, l := range d.links {
		out = append(out, l)
	}
	slices.SortFunc(out, func(a, b *link) int { return cmp.Compare(a.key, b.key) })
	return out
}

// tellPeer says something to another rank. Without a session it is lost, and one is begun; a session is kept
// from then on.
func (d *daemon) tellPeer(p mds.PeerSend) {
	l, known := d.lines[p.To]
	if !known {
		d.lines[p.To] = nil
		life := d.life
		d.w.after(d.w.latency(), func() { d.keepLine(p.To, life) })
		return
	}
	if l == nil || d.mayDie(d.w.killPeer, "before a word to a rank") {
		return
	}
	m := d.w.through(p.Msg)
	d.w.say("rank %d -> %d: %T %+v", d.rank, p.To, m, m)
	d.w.res.Words++
	ev := mds.Event{Kind: mds.FromPeer, Rank: d.rank, Instance: d.inst, Msg: m}
	d.toLine(l, func(to *daemon) {
		if !to.mayDie(d.w.killPeer, "before it heard a rank") {
			to.event(ev)
		}
	})
	d.mayDie(d.w.killPeer, "behind a word to a rank")
}

// toLine brings something to the other end, unless a side is known there to hold its rank no more.
func (d *daemon) toLine(l *line, what func(to *daemon)) {
	rank, inst := d.rank, d.inst
	d.w.send(&l.out, func() {
		if l.to.life != l.life {
			return
		}
		l.to.do(func() {
			if l.to.life == l.life && l.to.fsmap.Ranks[rank].Daemon.Instance == inst {
				what(l.to)
			}
		})
	})
}

// keepLine begins a session with whoever holds a rank, again and again.
func (d *daemon) keepLine(to wire.Rank, life int) {
	w := d.w
	if d.life != life {
		return
	}
	in := d.fsmap.Ranks[to]
	l := d.lines[to]
	if l != nil && (l.to.life != l.life || l.to.inst != in.Daemon.Instance) {
		w.sever(&l.out)
		d.lines[to], l = nil, nil
	}
	if l == nil && d.core != nil && d.frozen <= w.now {
		for _, x := range w.daemons {
			// It waits for a map that names us: here it is there at once.
			if x.up && x.inst == in.Daemon.Instance && x.fsmap.Ranks[d.rank].Daemon.Instance == d.inst {
				l = &line{to: x, life: x.life}
				d.lines[to] = l
				rank := d.rank
				d.toLine(l, func(x *daemon) { x.event(mds.Event{Kind: mds.PeerUp, Rank: rank}) })
				d.event(mds.Event{Kind: mds.PeerUp, Rank: to})
				break
			}
		}
	}
	w.after(w.between(2*ms, 30*ms), func() { d.keepLine(to, life) })
}
