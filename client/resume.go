package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Resumption continues the sessions of a mount's previous process. The steps are Resume, Files,
// Connect and Finish. Until Finish the state stays fit for yet another successor, and the client
// does no I/O: any rank may have evicted the predecessor and given its locks away.
type Resumption struct {
	c        *Client
	state    *mountstate.State
	connect  chan struct{} // closed when the ranks may be dialled
	ranks    map[*session]*resumedRank
	inFlight []*mountstate.Progress
	open     []wire.Ino
	mapped   []wire.Ino
}

// resumedRank is what has arrived from a rank over the present link.
type resumedRank struct {
	link     uint64
	reply    *wire.SessionResumed
	held     []wire.Message // that followed the reply
	complete bool
}

// tidBits of a tid count within one process, and those above number the process.
const tidBits = 44

// Resume makes a client of the state that a process has left.
func Resume(cfg Config, state *mountstate.State) *Resumption {
	next := cfg.Identity.Bind(state.Instance().Successor())
	state.Generation++
	state.Num = next.Num
	c := newClient(cfg, next)
	r := &Resumption{c: c, state: state, connect: make(chan struct{}), ranks: map[*session]*resumedRank{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.succession.resuming, c.gen = r, state.Life
	c.rank0 = c.sessionWith(0)
	for rank, known := range state.Sessions {
		if known != mountstate.NoSession || rank == 0 {
			s := c.sessionWith(wire.Rank(rank))
			s.lastTid = wire.Tid(state.Generation) << tidBits
			s.readTid = s.lastTid
			r.ranks[s] = &resumedRank{}
		}
	}
	r.restoreInodes()
	return r
}

// Client returns the client, which serves no call before Finish.
func (r *Resumption) Client() *Client { return r.c }

// Connect asks the ranks for the sessions and waits for their replies. The kernel's attributes must
// have been invalidated. inFlight are the requests that will be repeated.
func (r *Resumption) Connect(ctx context.Context, inFlight []*mountstate.Progress) error {
	if err := r.c.awaitNames(ctx, r.state.NamesUntil); err != nil {
		return err
	}
	r.c.mu.Lock()
	defer r.c.unlockFlush()
	r.inFlight = inFlight
	for _, in := range r.c.inodes {
		if in.used() {
			r.open = append(r.open, in.ino)
		}
		if saved := in.saved.record; r.lacksBases(in) && saved.Current && !saved.Unsynced {
			r.mapped = append(r.mapped, in.ino)
		}
	}
	close(r.connect)
	return r.awaitRanks(ctx)
}

// awaitRanks drops the lock while it waits.
func (r *Resumption) awaitRanks(ctx context.Context) error {
	c := r.c
	missing := func(s *session) bool { return !r.of(s).complete && !s.gone() }
	for {
		changed := c.cfg.Cluster.Changed()
		i := slices.IndexFunc(c.sessions, missing)
		if i < 0 || c.denial.cause != nil {
			return c.denial.cause
		}
		s := c.sessions[i]
		if s.mismatch != nil || ctx.Err() != nil {
			return cmp.Or(s.mismatch, context.Cause(ctx))
		}
		replied := s.sess.wait()
		c.unlockFlush()
		select {
		case <-replied:
		case <-changed:
		case <-ctx.Done():
		case <-time.After(10 * time.Second):
			c.log.Warn().Int32("rank", int32(s.num)).Msg("waiting for the rank to resume the session")
		}
		c.mu.Lock()
	}
}

func (r *Resumption) of(s *session) *resumedRank {
	if r.ranks[s].link != s.linkGen {
		r.ranks[s] = &resumedRank{link: s.linkGen}
	}
	return r.ranks[s]
}

// awaitConnect holds a session back until Connect.
func (s *session) awaitConnect() {
	s.c.mu.Lock()
	r := s.c.succession.resuming
	s.c.mu.Unlock()
	if r != nil {
		select {
		case <-r.connect:
		case <-s.c.closed:
		}
	}
}

// resumes reports whether the rank behind a link knows SessionResume.
func resumes(l Link) bool {
	net, ok := l.(netLink)
	return ok && net.c.Level() >= wire.TSessionResume.Level()
}

func (r *Resumption) attempt(s *session) uint64 { return uint64(r.state.Generation)<<32 | s.linkGen }

// ask sends the first message of a link.
func (r *Resumption) ask(s *session) {
	c := r.c
	s.state, s.openSent = sessOpening, c.now()
	if !resumes(s.link) {
		r.receive(s, &wire.SessionResumed{Attempt: r.attempt(s)})
		return
	}
	m := &wire.SessionResume{Instance: c.inst, Attempt: r.attempt(s), Host: c.cfg.Host, Features: features,
		Clean: r.state.Clean, Open: r.open, Mapped: r.mapped}
	for _, p := range r.inFlight {
		if p.Rank == s.num && (p.Stage == mountstate.Sent || p.Stage == mountstate.Locking) {
			m.InFlight = append(m.InFlight, p.Tid)
		}
	}
	s.send(0, m)
}

func (r *Resumption) receive(s *session, m wire.Message) {
	rank := r.of(s)
	if reply, ok := m.(*wire.SessionResumed); ok && reply.Attempt == r.attempt(s) {
		*rank = resumedRank{link: rank.link, reply: reply, complete: !reply.Known}
	} else if rank.reply != nil {
		rank.held = append(rank.held, m)
		rank.complete = rank.complete || m.WireType() == wire.TSessionOpened
	}
	s.sess.wake()
}

func (r *resumedRank) known() bool { return r.complete && r.reply.Known }

// Finish puts the sessions to use. The client must have its Notifier.
func (r *Resumption) Finish(ctx context.Context) error {
	c := r.c
	c.mu.Lock()
	defer c.unlockFlush()
	if err := r.awaitRanks(ctx); err != nil { // a link may have ended since Connect
		return err
	}
	evicted := r.state.Fenced || slices.ContainsFunc(c.sessions, func(s *session) bool {
		return r.state.Sessions[s.num] == mountstate.SessionOpen && !r.of(s).known()
	})
	r.settleRequests()
	unflushed := r.restoreMappings()
	r.reportLosses(evicted)
	r.state.Clean = false
	c.succession = succession{state: r.state}
	unlocks := r.restoreLocks()
	if evicted {
		r.startAnew()
	} else {
		r.continueSessions(unlocks)
	}
	for _, in := range c.inodes {
		if size, ok := unflushed[in]; ok && in.cap.implemented.Has(caps.FileWr) {
			c.wrote(in, size, size)
		}
		in.save()
		if in.hidesStores() || in.hasStalePages() || in.mapping.lost() {
			c.dropPages(in, wholeFile)
		}
	}
	c.wg.Add(1)
	go c.runTicks()
	go c.nameLosses()
	return r.state.Pages.Clear()
}

// settleRequests decides the outcome of the changes that the predecessor had sent.
func (r *Resumption) settleRequests() {
	for _, p := range r.inFlight {
		if p.Stage != mountstate.Sent {
			continue
		}
		stage := mountstate.Repeatable // also if it waited for a session
		if r.state.Sessions[p.Rank] == mountstate.SessionOpen {
			rank, isThis := r.of(r.c.sessionWith(p.Rank)), func(a wire.AppliedRequest) bool { return a.Tid == p.Tid }
			if !rank.known() {
				stage = mountstate.Uncertain
			} else if i := slices.IndexFunc(rank.reply.Applied, isThis); i >= 0 {
				stage, p.Ino = mountstate.Applied, rank.reply.Applied[i].Ino
			}
		}
		p.Stage = stage
	}
}

func (r *Resumption) startAnew() {
	c := r.c
	c.log.Error().Stringer("instance", c.inst).Msg("the session cannot be resumed: the mount goes on without its file locks")
	for _, s := range c.sessions {
		if r.of(s).known() {
			s.send(0, &wire.SessionClose{}) // so that nobody waits for the locks there
			s.link.Flush()
		}
	}
	c.startAnew(false)
}

func (r *Resumption) continueSessions(unlocks []*mountstate.Lock) {
	c := r.c
	for _, s := range slices.Clone(c.sessions) {
		if !r.of(s).known() {
			s.state = sessNone // the next link opens a session
			s.sess.wake()
			continue
		}
		for _, m := range r.of(s).held {
			c.handle(s, m)
		}
	}
	for _, ino := range r.open {
		if in := c.inodes[ino]; in.cap.id == 0 { // it has just migrated
			c.start(&wire.Request{Op: wire.OpOpen, Ino: ino}).gone = true
		} else if in.cap.unsaid {
			c.update(in, 0)
		}
	}
	for _, l := range unlocks {
		c.startUnlock(l.Ino, heldlocks.LockOf(l))
		r.state.Locks.Remove(l)
	}
}
