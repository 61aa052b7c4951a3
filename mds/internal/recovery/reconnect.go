package recovery

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Declared caps are believed, since the previous holder of the rank issued them by the same rules.
// Nothing is granted until every session has declared its caps or has been fenced.

// The window closes after this long without a reconnect, and lasts at most that long.
const windowIdleNs, windowMaxNs = 3e9, 10e9

// fewSessions fit into those limits.
const fewSessions = 100

// With more sessions, each one's first answer adds windowProgressNs to the second limit. So the window
// stays open while a large site returns at any useful rate, but a looping client cannot hold it open.
const windowProgressNs = 50e6

// crowdNs returns what is added to both limits for n sessions. All clients connect at once, and the
// rank hears of none before its handshake, which competes with all others.
func crowdNs(n int) int64 {
	const sessionNs = 2e6
	return int64(max(0, n-fewSessions)) * sessionNs
}

// windowMarkedNs replaces windowIdleNs if other clients are back and only wait for those that were
// marked as silent. These get a moment, since they may have been cut off from the old holder alone.
const windowMarkedNs = 300e6

// window is the time in which clients may reconnect.
type window struct {
	open       bool
	rejoining  bool // all have declared, and their messages wait
	lastAnswer int64
	attended   bool // a client that was not marked as silent has reconnected
	idleNs     int64
	maxNs      int64
	searching  []*sessions.Session // those with lookups in flight, and some whose lookups have ended
	reclaimed  []*cache.Inode
	opening    map[wire.Ino][]func() // searches that wait for a directory
	timer      timer.Timer

	// Clients learn of the window from the FSMap, so their time runs only once that shows it.
	announced   bool
	announcedAt int64
}

// client is what a session has declared over its current transport.
type client struct {
	lookups  int  // of declared inodes, in flight
	attempt  int  // counts lost transports
	answered bool // over any transport
	hasLocks bool
	uncached map[wire.Ino][]wire.ReconnectCap // by directory: their inodes are yet to be read
	missing  map[wire.Ino]wire.ReconnectCap   // on inodes that client replay may create again
	exported []exported
	resent   []wire.Message // requests and flushes, in their original order
}

// exported is an inode of another rank. Its client may have missed the notice.
type exported struct {
	ino wire.Ino
	to  wire.Rank
}

func (r *Recovery) startReconnect() {
	r.Host.Enter(clustermap.RankReconnect)
	r.window = window{open: true, lastAnswer: r.Env.Now, idleNs: windowIdleNs, opening: map[wire.Ino][]func(){}}
	r.window.maxNs = min(r.Sessions.Times.Revoke, windowMaxNs) + crowdNs(r.Sessions.Len())
	r.Sessions.ExpectReconnects()
	for _, s := range r.Sessions.All() {
		r.clients[s] = &client{}
		if r.Env.Blocklisted(s.Instance) { // the previous holder died before the eviction was complete
			r.Sessions.Evict(s, sessions.ReasonFenced)
		}
	}
	r.Sessions.EvictAfterRevival(r.Rejected)
	r.drainInbox()
	r.checkWindow()
}

func reconnecting(s *sessions.Session) bool { return s != nil && s.State() == sessions.Reconnecting }

func (r *Recovery) reconnected(known bool) *wire.Reconnected {
	return &wire.Reconnected{Known: known, RankInstance: r.Instance, Barrier: r.Store.Barrier()}
}

func (r *Recovery) noteAnswer(c *client) {
	r.window.lastAnswer = r.Env.Now
	if !c.answered && len(r.clients) > fewSessions {
		c.answered = true
		r.window.maxNs += windowProgressNs
	}
}

// OnOpen opens a session. If the journal has it, the client missed the reply and so holds nothing.
func (r *Recovery) OnOpen(m sessions.OpenRequest) {
	s := r.Sessions.Get(m.ID)
	if c := r.clients[s]; c != nil && reconnecting(s) && c.lookups+len(c.uncached)+s.Caps.Len() == 0 &&
		!c.hasLocks && !r.Env.Blocklisted(m.Instance) {
		r.noteAnswer(c)
		r.Sessions.Reconnected(s)
	}
	r.Sessions.Open(m)
}

// OnReconnect takes one part of a session's declaration.
func (r *Recovery) OnReconnect(id, tid uint64, m *wire.Reconnect) {
	s := r.Sessions.Get(id)
	if !reconnecting(s) || !r.window.open {
		if s.Alive() { // nothing tells which messages it has seen
			r.Sessions.Evict(s, "it lost the thread of its session")
		}
		r.Sessions.Host.Refuse(id, tid, r.reconnected(false))
		return
	}
	if r.Env.Blocklisted(s.Instance) {
		r.Sessions.Evict(s, sessions.ReasonFenced)
		return
	}
	c := r.clients[s]
	r.noteAnswer(c)
	r.window.attended = r.window.attended || s.MayCache()
	r.Sessions.Declaring(s, m.Last)
	s.Done.Acknowledge(m.Oldest)
	s.Features |= m.Features
	r.beginLookup(s) // keeps the window open while cached inodes are found at once
	c.hasLocks = c.hasLocks || len(m.Locks) > 0
	r.Env.Work(len(m.Locks) + len(m.Caps))
	for _, l := range m.Locks {
		asked := r.Env.Now - int64(min(l.WaitedUs, 1<<40))*1000
		r.Locate(l.Ino, r.Access.WithinScope(s, r.lookup(s, func(p subtree.Place) {
			if l.Waiting || !c.noteExport(l.Ino, p) { // the importer has the granted locks
				r.Locks.Claim(s, l, p, asked)
			}
		})))
	}
	for _, declared := range m.Caps {
		r.declare(s, declared)
	}
	if s.Declared() {
		r.readUncached(s)
	}
	c.lookups--
	r.checkWindow()
}

// reclaim takes a declared cap once the place of its inode is known.
func (r *Recovery) reclaim(s *sessions.Session, declared wire.ReconnectCap, p subtree.Place) {
	switch c, ino := r.clients[s], declared.Ino; {
	case c.noteExport(ino, p), !reconnecting(s), ino != wire.RootIno && ino < wire.FirstFreeIno:
	case p.Inode == nil:
		if c.missing == nil {
			c.missing = map[wire.Ino]wire.ReconnectCap{}
		}
		c.missing[ino] = declared
	case r.mayDefer(p.Inode, declared):
		if r.installCap(s, p.Inode, declared, r.Caps.Add) {
			r.deferGrant(p.Inode.Caps.Get(s.ID()))
		}
	case r.installCap(s, p.Inode, declared, r.Caps.Ensure):
		r.window.reclaimed = append(r.window.reclaimed, p.Inode)
	}
}

func (c *client) noteExport(ino wire.Ino, p subtree.Place) bool {
	if p.Inode != nil || p.Rank == wire.NoRank {
		return false
	}
	c.exported = append(c.exported, exported{ino, p.Rank})
	return true
}

// lookup returns the callback of a search that keeps the window open. It calls found unless the
// session has died or begun to declare again.
func (r *Recovery) lookup(s *sessions.Session, found func(subtree.Place)) func(subtree.Place) {
	c := r.clients[s]
	attempt := c.attempt
	r.beginLookup(s)
	return func(p subtree.Place) {
		if c.attempt == attempt && s.State() != sessions.Dead {
			found(p)
		}
		if c.lookups--; c.lookups == 0 {
			r.checkWindow()
		}
	}
}

func (r *Recovery) beginLookup(s *sessions.Session) {
	c := r.clients[s]
	if c.lookups++; c.lookups == 1 {
		r.window.searching = append(r.window.searching, s)
	}
}

// searching reports whether the inodes of a reconnecting session are still being looked up.
func (r *Recovery) searching() bool {
	for w := &r.window; len(w.searching) > 0; w.searching = w.searching[1:] {
		if s := w.searching[0]; reconnecting(s) && r.clients[s].lookups > 0 {
			return true
		}
	}
	return false
}

// Disconnected forgets an unfinished declaration, which the client repeats over its next transport.
// Its caps stay, since declaring one twice does no harm.
func (r *Recovery) Disconnected(id uint64) {
	r.inbox.disconnected(id)
	s := r.Sessions.Get(id)
	if c := r.clients[s]; c != nil && reconnecting(s) && !r.window.rejoining {
		*c = client{lookups: c.lookups, attempt: c.attempt + 1, answered: c.answered}
		r.Sessions.Undeclare(s)
		r.Locks.DropClaims(s)
	}
}

// windowEnd leaves out the time by which the rank is behind its clients' messages.
func (r *Recovery) windowEnd() int64 {
	w := &r.window
	return min(w.lastAnswer+w.idleNs, w.announcedAt+w.maxNs) + r.Env.LagNs()
}

// Tick sends deferred grants, and evicts the sessions that have missed the window.
func (r *Recovery) Tick() {
	r.regrantBatch()
	if !r.window.open || !r.window.announced || r.Env.Now < r.windowEnd() || len(r.inbox.queue) > 0 {
		return
	}
	if r.Sessions.Awaited().Undeclared == 0 {
		return
	}
	r.Env.Work(r.Sessions.Len() / 8)
	for _, s := range r.Sessions.All() {
		if s.Undeclared() {
			r.Sessions.Evict(s, "it did not reconnect in time")
		}
	}
}

// checkWindow goes on to rejoin once every session has declared all or has been fenced.
func (r *Recovery) checkWindow() {
	if !r.window.open || r.window.rejoining || r.Env.State != clustermap.RankReconnect {
		return
	}
	if !r.window.announced {
		r.window.announced = !r.Env.ShownInReplay()
		r.window.announcedAt, r.window.lastAnswer = r.Env.Now, r.Env.Now
	}
	awaited, searching := r.Sessions.Awaited(), r.searching()
	r.window.idleNs = windowIdleNs + crowdNs(awaited.Undeclared)
	if r.window.attended && awaited.Caching == 0 {
		r.window.idleNs = windowMarkedNs
	}
	r.Env.Timers.Stop(&r.window.timer)
	if awaited.Undeclared > 0 {
		r.Env.Timers.Set(&r.window.timer, r.windowEnd())
	} else if awaited.Evicting == 0 && !searching {
		r.rejoin()
	}
}
