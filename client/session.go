package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// features are announced to every rank.
const features = wire.ClientPause | wire.ClientLockProbe | wire.ClientAtimeNotice | wire.ClientQuota | wire.ClientStriping |
	wire.ClientInline | wire.ClientAwaitingSafe | wire.ClientUsage

type sessState uint8

const (
	sessNone         sessState = iota // no link, or a link and no answer yet
	sessOpening                       // SessionOpen sent
	sessReconnecting                  // Reconnect sent
	sessOpen
)

// session is what the client knows of its session with one rank: requests, caps, locks and times are
// the session's own, the instance is the client's. Guarded by Client.mu. There is one with rank 0
// from the beginning, and one with another rank once something is asked of it.
type session struct {
	requests
	c        *Client
	num      wire.Rank
	life     uint64 // Client.gen of the link: an eviction ends the links to all ranks
	ncaps    int    // inodes at this rank that have a cap id
	releases []wire.ReleasedCap
	coming   []*leaving // files with our locks that may come to this rank
	sess     event      // any change below
	link     Link
	linkGen  uint64 // tells messages of a link that is gone from those of this one
	needSend bool   // something was queued on link
	soon     bool   // something is queued that may wait a little: a timer is set
	state    sessState
	rank     wire.Instance // whom the session is with
	known    bool          // a session exists: the next link reconnects
	opened   wire.SessionOpened

	validity  int64 // V, ns
	valid     int64 // boottime until which caps may be used
	renewSeq  uint64
	renewSent map[uint64]int64
	clock     rankClock
	lastRenew int64
	openSent  int64
	evicted   bool
	previous  wire.Instance // that was evicted
	mismatch  error         // the rank is incompatible

	atimes atimeQueue
	async  asyncSession
	usage  *usageMeter // nil unless somebody watches the rank
}

// sessionWith is the session with a rank; the first time somebody asks for it, it is begun.
func (c *Client) sessionWith(n wire.Rank) *session {
	i := slices.IndexFunc(c.sessions, func(s *session) bool { return s.num >= n })
	if i >= 0 && c.sessions[i].num == n {
		return c.sessions[i]
	}
	s := &session{c: c, num: n, renewSent: map[uint64]int64{}}
	s.requests.init()
	if i < 0 {
		i = len(c.sessions)
	}
	c.sessions = slices.Insert(c.sessions, i, s)
	c.wg.Add(1)
	go s.run()
	return s
}

// gone reports whether the session's rank should not be there, by our map.
func (s *session) gone() bool {
	_, _, state := s.c.cfg.Cluster.Rank(s.num)
	return s.num > 0 && state == clustermap.RankNone
}

// usable reports whether caps may be used now: past its validity a client must not (4.7).
func (s *session) usable() bool { return s.c.now() < s.valid && s.c.reclaim == nil }

// usable reports it for the caps on in.
func (in *Inode) usable() bool { return in.at.usable() }

// send queues m on the link; without one it is dropped: whoever needs m to arrive keeps it.
func (s *session) send(tid uint64, m wire.Message) {
	if s.link == nil {
		return
	}
	m = withUnlinkOp(m)
	s.trace("send", m)
	if err := s.link.Send(tid, m); err != nil {
		s.c.log.Debug().Err(err).Int32("rank", int32(s.num)).Msg("send to rank")
		return
	}
	s.needSend = true
}

// linger is how long a message may wait for another one to leave with.
const linger = 10 * time.Millisecond

// sendSoon queues m behind what was sent before; it leaves with whatever is sent next, or
// when linger has passed. A close costs no system call of its own that way.
func (s *session) sendSoon(m wire.Message) {
	before := s.needSend
	s.send(0, m)
	s.needSend = before
	s.flushSoon()
}

// flushSoon lets what is queued, and releases, leave when linger has passed.
func (s *session) flushSoon() {
	if s.soon || s.link == nil {
		return
	}
	s.soon = true
	time.AfterFunc(linger, func() {
		s.c.mu.Lock()
		s.soon = false
		s.sendReleases()
		s.needSend = s.link != nil
		s.c.unlockFlush()
	})
}

// trace logs one message at level trace.
func (s *session) trace(dir string, m wire.Message) {
	if s.c.log.GetLevel() > zerolog.TraceLevel {
		return
	}
	s.c.log.Trace().Int32("rank", int32(s.num)).Str(dir, fmt.Sprintf("%T%+v", m, m)).Msg("session")
}

// unlockFlush releases the lock, then writes out what was queued under it, to the ranks and to
// the store.
func (c *Client) unlockFlush() {
	var l Link
	var more []Link // to a second rank and further ones, which is rare
	for _, s := range c.sessions {
		switch {
		case !s.needSend:
			continue
		case l == nil:
			l = s.link
		default:
			more = append(more, s.link)
		}
		s.needSend, s.async.queue = false, 0
	}
	out := c.wb.outbox
	c.wb.outbox = nil
	c.mu.Unlock()
	if l != nil {
		l.Flush()
	}
	for _, l := range more {
		if l != nil {
			l.Flush()
		}
	}
	for _, fl := range out {
		fl.leave(c)
	}
}

// receiver is one link's way into the client.
type receiver struct {
	s    *session
	gen  uint64
	done chan struct{}
}

func (r *receiver) Messages(batch []wire.Message) {
	s := r.s
	s.c.mu.Lock()
	if r.gen != s.linkGen {
		s.c.mu.Unlock()
		return
	}
	for _, m := range batch {
		s.trace("recv", m)
		s.c.handle(s, m)
	}
	s.c.unlockFlush()
}

func (r *receiver) Closed(err error) {
	r.s.endOnMismatch(err)
	close(r.done)
}

// run keeps a session with whoever holds the rank.
func (s *session) run() {
	c := s.c
	defer c.wg.Done()
	s.awaitConnect()
	backoff := 20 * time.Millisecond
	for {
		changed := c.cfg.Cluster.Changed()
		addr, inst, state := c.cfg.Cluster.Rank(s.num)
		c.mu.Lock()
		known := s.known
		if c.closing || c.denial.cause != nil {
			c.mu.Unlock()
			return // what Close has ended does not begin again, or it would stay open when we are gone
		}
		if s.gone() {
			s.leave() // there should be fewer ranks: what it owned it gave away before it stopped
			c.unlockFlush()
		} else {
			c.mu.Unlock()
		}
		ready := state == clustermap.RankActive || known && (state == clustermap.RankReconnect || state == clustermap.RankRejoin || state == clustermap.RankClientReplay)
		if !ready || addr == "" {
			select {
			case <-changed:
				continue
			case <-c.closed:
				return
			}
		}
		r := &receiver{s: s, done: make(chan struct{})}
		if !s.connect(addr, inst, r) {
			select {
			case <-c.closed:
				return
			case <-changed:
			case <-time.After(backoff):
				backoff = min(2*backoff, 500*time.Millisecond)
			}
			continue
		}
		backoff = 20 * time.Millisecond
		s.stay(inst, r)
		select {
		case <-c.closed:
			return
		default:
		}
	}
}

// connect dials and says who we are: a new session, or one that this rank may know.
func (s *session) connect(addr string, inst wire.Instance, r *receiver) bool {
	c := s.c
	c.mu.Lock()
	s.linkGen++
	r.gen = s.linkGen
	self, life, reclaim := c.inst, c.gen, c.reclaim
	c.mu.Unlock()
	if reclaim != nil {
		<-reclaim.forgotten
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	c.expireLeased()
	l, err := c.cfg.Cluster.Dial(ctx, addr, self, r)
	if errors.Is(err, msgr.ErrDenied) {
		c.deny(err)
	}
	if err != nil {
		c.log.Debug().Err(err).Int32("rank", int32(s.num)).Str("addr", addr).Msg("dial rank")
		s.endOnMismatch(err)
		return false
	}
	if !reaches(l, inst) && !c.bugs.has(wrong.AnyDaemonAtAddress) {
		l.Close()
		return false
	}
	c.mu.Lock()
	if life != c.gen || c.closing { // evicted by another rank, or closing, meanwhile: this link is of an instance that is no more
		c.mu.Unlock()
		l.Close()
		return false
	}
	s.link, s.needSend, s.life = l, false, life
	if r := c.succession.resuming; r != nil {
		r.ask(s)
	} else if s.known {
		s.state = sessReconnecting
		s.sendReconnect()
	} else {
		s.state = sessOpening
		s.openSent = c.now()
		s.save()
		s.send(0, &wire.SessionOpen{Instance: c.inst, Host: c.cfg.Host, Features: features, Previous: s.previous})
	}
	s.rank = inst
	c.unlockFlush()
	return true
}

// reaches reports whether l leads to the daemon that our map names. After a restart on a fixed port
// its successor answers there. The next map would make us drop that link and reconnect a second
// time, and a rank evicts a client that does so.
func reaches(l Link, daemon wire.Instance) bool {
	net, ok := l.(netLink)
	return !ok || net.c.Peer().Instance == daemon
}

// stay keeps the link until it ends, another daemon takes the rank over, or we were evicted, by
// this rank or another one.
func (s *session) stay(inst wire.Instance, r *receiver) {
	c := s.c
	for {
		changed := c.cfg.Cluster.Changed()
		c.mu.Lock()
		ev, out := s.sess.wait(), s.evicted || s.link == nil || s.life != c.gen || s.state == sessNone
		c.mu.Unlock()
		_, now, state := c.cfg.Cluster.Rank(s.num)
		if out || now != inst && state != clustermap.RankFailed && state != clustermap.RankNone {
			break
		}
		select {
		case <-r.done:
		case <-changed:
			continue
		case <-ev:
			continue
		case <-c.closed:
		}
		break
	}
	c.mu.Lock()
	l := s.link
	s.link, s.needSend = nil, false
	s.linkGen++
	s.state = sessNone
	if s.evicted {
		s.evicted = false
		if s.life == c.gen {
			c.startAnew(true)
		}
	}
	s.sess.wake()
	c.mu.Unlock()
	if l != nil {
		l.Close()
	}
}

// leave ends a session with a rank that has stopped for good. It owned nothing any more, and closed
// the session with an entry that was durable behind all that this session had asked for: what was
// answered is safe, and what was not is asked of rank 0, which knows who owns it now.
func (s *session) leave() {
	if !s.known && len(s.kept) == 0 && len(s.reads) == 0 {
		return
	}
	c := s.c
	s.known, s.state, s.valid = false, sessNone, 0
	s.save()
	s.releases = nil
	for _, in := range c.inodes {
		if in.at == s {
			in.moveTo(c.rank0)
		}
		if in.dir != nil {
			in.dir.partsGone(func(p *part) bool { return p.at == s.num })
		}
	}
	again := s.unanswered()
	s.onSafe(s.lastTid)
	for _, cl := range again {
		if in := c.parts[cl.req.Ino]; in != nil {
			c.startOn(in.at, in.ino, cl)
		} else {
			c.startOn(c.rank0, cl.req.Ino, cl)
		}
	}
	c.wakeAll()
}

// onOpened begins the session's life.
func (s *session) onOpened(m *wire.SessionOpened) {
	c := s.c
	s.opened = *m
	s.rank = m.RankInstance
	s.known, s.previous = true, wire.Instance{}
	c.reclaim.opened(s, m)
	s.save()
	s.state = sessOpen
	s.validity = int64(m.ValidityMs) * int64(time.Millisecond)
	c.kernel = int64(m.KernelMs) * int64(time.Millisecond)
	s.extend(s.openSent)
	s.lastRenew = s.openSent
	s.clock.observe(m.Wall, s.openSent, c.now())
	c.barrier = max(c.barrier, m.Barrier)
	if m.RootStat.Ino != 0 {
		c.applyStat(s, &m.RootStat)
	}
	s.sayAllComing()
	s.resendUnanswered(0)
	s.closeIfClosing()
	c.wakeAll()
}

// closeIfClosing ends a session that has opened only after Close had ended the others.
func (s *session) closeIfClosing() {
	if s.c.closing {
		s.send(0, &wire.SessionClose{})
	}
}

// extend moves the validity: V from when the acknowledged message was sent, never from when
// its answer came.
func (s *session) extend(sent int64) {
	if v := sent + s.validity; v > s.valid {
		s.valid = v
	}
}

func (s *session) renewIfDue(now int64) {
	if s.state != sessOpen || s.validity == 0 || now-s.lastRenew < s.validity/3 {
		return
	}
	s.lastRenew = now
	s.renewSeq++
	s.renewSent[s.renewSeq] = now
	s.send(0, &wire.Renew{Seq: s.renewSeq, ClockSkewMs: s.clock.skew.Milliseconds()})
}

func (s *session) onRenewAck(m *wire.RenewAck) {
	c := s.c
	c.barrier = max(c.barrier, m.Barrier) // also of one that answers nothing: somebody was fenced
	sent, ok := s.renewSent[m.Seq]
	if !ok {
		return
	}
	for n := range s.renewSent {
		if n <= m.Seq {
			delete(s.renewSent, n)
		}
	}
	lapsed := m.Stale || !s.usable()
	if lapsed {
		// What may be taken back in silence is gone until a GRANT says otherwise (K2).
		for _, in := range c.inodes {
			if in.at == s {
				in.voidShared(m.Stale)
			}
		}
	}
	s.extend(sent)
	s.clock.observe(m.Wall, sent, c.now())
	if lapsed {
		c.wakeAll()
	} else {
		c.wakeSleepers()
	}
}

// wakeSleepers lets waiting calls look again. Unlike wakeAll it does not visit every cached inode.
func (c *Client) wakeSleepers() {
	for _, s := range c.sessions {
		s.sess.wake()
	}
	all := &c.sleepers
	all.mu.Lock()
	defer all.mu.Unlock()
	for w := all.head.next; w != &all.head; w = w.next {
		if in := c.inodes[cmp.Or(w.why.ino, w.k.Ino)]; in != nil {
			in.changed.wake()
		}
	}
}

// wakeAll lets everybody look again.
func (c *Client) wakeAll() {
	for _, s := range c.sessions {
		s.sess.wake()
	}
	for _, in := range c.inodes {
		in.changed.wake()
	}
}

// onReconnected ends a reconnect: either all goes on, or we are nobody and start anew.
func (s *session) onReconnected(m *wire.Reconnected) {
	c := s.c
	c.barrier = max(c.barrier, m.Barrier)
	if !m.Known {
		c.log.Warn().Int32("rank", int32(s.num)).Stringer("with", m.RankInstance).Msg("the rank does not know this session any more")
		s.evicted = true
		s.sess.wake()
		return
	}
	s.rank = m.RankInstance
	s.state = sessOpen
	s.lastRenew = 0
	s.renewIfDue(c.now())
	s.resendUnanswered(wire.ReqRetry)
	for in := range c.dirty {
		if in.at == s {
			in.cap.told = 0
		}
	}
	for _, in := range c.inodes {
		if in.at == s && in.cap.unsaid {
			c.update(in, 0) // a REVOKE of the new rank that was worked off too early to answer
		}
	}
	s.closeIfClosing()
	c.wakeAll()
}

func (s *session) onEvicted(m *wire.Evicted) {
	s.c.log.Error().Int32("rank", int32(s.num)).Str("reason", m.Reason).Stringer("instance", s.c.inst).Msg("this client was evicted: it starts anew")
	s.evicted = true
	s.sess.wake()
}

// startAnew drops everything the old instance had, with every rank, since the fence is of the
// instance: caps, leases, locks, unsafe requests and
// dirty fields. With inherit it reclaims what it can. Every file that loses something gets an error (4.7).
func (c *Client) startAnew(inherit bool) {
	c.gen++
	reclaim := c.beginReclaim(inherit)
	for _, s := range c.sessions {
		s.known, s.state, s.evicted = false, sessNone, false
		s.linkGen++
		s.valid, s.lastRenew = 0, 0
		clear(s.renewSent)
		s.releases, s.coming = nil, nil
	}
	c.inst = c.cfg.Identity.Bind(newInstance())
	old := c.objects
	c.objects = c.dialObjects()
	c.quotas.reset()
	go old.Close()
	c.wb.outbox, c.wb.full = nil, false
	var known []*Inode
	for _, in := range c.inodes {
		in.voidShared(true)
		in.noCap()
		in.dirty, in.ahead, in.flushing, in.dirtySet, in.resent, in.unplaced, in.homeless = false, false, 0, 0, false, false, false
		in.inline.sending = false
		c.uncacheInline(in)
		in.late, in.born, in.redo = wire.Time{}, nil, 0
		in.save()
		if in.known || in.attrUntil != 0 {
			known = append(known, in)
			in.attrUntil = 0
		}
	}
	clear(c.dirty)
	c.saveInstance()
	go reclaim.run(known)
	c.wakeAll()
}

// dropLeases ends the trust in single names; what Fs of a directory covers stays.
func (s *session) dropLeases() {
	for _, in := range s.c.inodes {
		if in.dir == nil || !in.leasesFrom(s) {
			continue
		}
		for name, d := range in.dir.names {
			d.lease = 0
			in.dir.sweep(name, d)
		}
	}
}

// sendReconnect tells a new incarnation of the rank everything this session holds, then its
// unsafe requests and un-acked flushes in the order in which they were done (section 7).
func (s *session) sendReconnect() {
	c := s.c
	if !s.usable() {
		// What the old rank could take back in silence it may have given to others: it is not
		// ours to claim.
		for _, in := range c.inodes {
			if in.at == s {
				in.voidShared(true)
			}
		}
	}
	s.dropLeases() // a new incarnation knows of none, and will ask nobody for them
	s.sayAllComing()
	const part = 1000
	m := &wire.Reconnect{Instance: c.inst, Oldest: s.oldest()}
	cut := func() {
		if len(m.Caps)+len(m.Locks) >= part {
			s.send(0, m)
			m = &wire.Reconnect{Instance: c.inst, Oldest: s.oldest()}
		}
	}
	for _, in := range c.inodes {
		if in.at != s {
			continue
		}
		if in.cap.id != 0 {
			m.Caps = append(m.Caps, wire.ReconnectCap{
				Ino: in.ino, Parent: in.parent, Name: in.name,
				Issued: in.cap.implemented, Wanted: in.wanted(), Size: in.attr.Size, Mtime: in.attr.Mtime,
				Region: in.cap.region,
			})
			cut()
		}
		if f := in.stranded(); f != nil && f.unlocked {
			continue
		}
		for l := range in.locks.All() {
			m.Locks = append(m.Locks, wire.ReconnectLock{Ino: in.ino, Lock: l})
			cut()
		}
	}
	now := c.now()
	for _, tid := range s.readTids() {
		cl := s.reads[tid]
		r := cl.req
		if cl.said = r.Op == wire.OpSetlk && r.Lock.Wait && !cl.undo; cl.said {
			m.Locks = append(m.Locks, wire.ReconnectLock{Ino: r.Ino, Lock: r.Lock, Waiting: true, Tid: tid, WaitedUs: uint64(now-cl.asked) / 1000})
			cut()
		}
	}
	if len(m.Caps)+len(m.Locks) > 0 {
		s.send(0, m)
	}
	s.replayKept()
	c.quotas.reset()
	s.send(0, &wire.Reconnect{Instance: c.inst, Oldest: s.oldest(), Last: true, Features: features})
}
