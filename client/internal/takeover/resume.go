package takeover

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// tidBits of a tid count within one process, and those above number the process.
const tidBits = 44

// Resumption continues the sessions of a mount's previous process. Until Finish the state stays fit for
// yet another successor, and the client does no I/O: any rank may have evicted the predecessor and given
// its locks away. All its steps run exclusively.
type Resumption struct {
	*Mount
	state        *mountstate.State
	ready        chan struct{}
	ranks        map[*session.Session]*resumedRank
	inFlight     []*mountstate.Progress
	inherited    []mountstate.Message
	open, mapped []wire.Ino // mapped is sorted
	unflushed    map[wire.Ino]*unflushedFile
	unnamed      []unnamedLoss
}

// resumedRank is what has arrived from a rank over the present link.
type resumedRank struct {
	link     uint64
	reply    *wire.SessionResumed
	held     []wire.Message // that followed the reply
	complete bool
}

func (r *resumedRank) known() bool { return r.complete && r.reply.Known }

// Resume fills a new client from the state that a process has left.
func (m *Mount) Resume(state *mountstate.State) *Resumption {
	defer m.Env.BeginExclusive(nil).End()
	r := &Resumption{Mount: m, state: state, ready: make(chan struct{}), ranks: map[*session.Session]*resumedRank{}}
	m.Sessions.Resumer, m.Sessions.Life = r, state.Life
	for rank, known := range state.Sessions {
		if known != mountstate.NoSession || rank == 0 {
			m.Sessions.With(wire.Rank(rank)).NumberFrom(wire.Tid(state.Generation) << tidBits)
		}
	}
	r.restoreInodes()
	r.findUnflushed()
	return r
}

// Connect asks the ranks for the sessions and waits for their replies.
func (r *Resumption) Connect(ctx context.Context, inFlight []*mountstate.Progress) error {
	if err := r.awaitNames(ctx, r.state.NamesUntil); err != nil {
		return err
	}
	o := r.Env.BeginExclusive(nil)
	defer o.End()
	inherited, err := r.state.Messages.All()
	if err != nil {
		return err
	}
	r.inFlight = inFlight
	r.inherited = inherited
	for in := range r.Inodes.All {
		if in.Used() {
			r.open = append(r.open, in.Ino)
		}
		if r.lacksBases(in) && in.Saved.Current && (!in.Saved.Unsynced || r.unflushed[in.Ino] != nil) {
			r.mapped = append(r.mapped, in.Ino)
		}
	}
	slices.Sort(r.mapped)
	close(r.ready)
	return r.awaitRanks(ctx, o)
}

func (r *Resumption) awaitRanks(ctx context.Context, o *op.Op) error {
	for {
		changed, all := r.Sessions.Net.Changed(), r.Sessions.All()
		i := slices.IndexFunc(all, func(s *session.Session) bool { return !r.of(s).complete && !s.Gone() })
		if i < 0 || r.Sessions.Denial != nil {
			return r.Sessions.Denial
		}
		s, replied := all[i], all[i].Changed.Next()
		if s.Mismatch != nil || ctx.Err() != nil {
			return cmp.Or(s.Mismatch, context.Cause(ctx))
		}
		o.Unlocked(func() {
			select {
			case <-replied:
			case <-changed:
			case <-ctx.Done():
			case <-time.After(10 * time.Second):
				r.Env.Log.Warn().Int32("rank", int32(s.Rank)).Msg("waiting for the rank to resume the session")
			}
		})
	}
}

func (r *Resumption) of(s *session.Session) *resumedRank {
	if r.ranks[s] == nil || r.ranks[s].link != s.LinkGen {
		r.ranks[s] = &resumedRank{link: s.LinkGen}
	}
	return r.ranks[s]
}

func (r *Resumption) attempt(s *session.Session) uint64 {
	return uint64(r.state.Generation)<<32 | s.LinkGen
}

// Ready implements session.Resumer.
func (r *Resumption) Ready() <-chan struct{} { return r.ready }

// Ask implements session.Resumer.
func (r *Resumption) Ask(s *session.Session) {
	if !s.Understands(wire.TSessionResume) {
		r.Receive(s, &wire.SessionResumed{Attempt: r.attempt(s)})
		return
	}
	m := &wire.SessionResume{Instance: r.Sessions.Instance, Attempt: r.attempt(s), Host: r.Sessions.Host,
		Features: session.Features | r.Sessions.Optional, Clean: r.state.Clean, Open: r.open, Mapped: r.mapped}
	m.DropsChanges = s.Speaks(wire.Level7) && !r.state.Clean && !r.state.KeepsMessages()
	r.askForCaps(s, m)
	m.InFlight = r.sendInherited(s)
	for _, p := range r.inFlight {
		if p.Rank == s.Rank && (p.Stage == mountstate.Sent || p.Stage == mountstate.Locking) {
			m.InFlight = append(m.InFlight, p.Tid)
		}
	}
	s.Send(m)
}

// Receive implements session.Resumer.
func (r *Resumption) Receive(s *session.Session, m wire.Message) {
	rank := r.of(s)
	if reply, ok := m.(*wire.SessionResumed); ok && reply.Attempt == r.attempt(s) {
		*rank = resumedRank{link: rank.link, reply: reply, complete: !reply.Known}
	} else if rank.reply != nil {
		rank.held, rank.complete = append(rank.held, m), rank.complete || m.WireType() == wire.TSessionOpened
	}
	s.Changed.Wake()
}

// Finish puts the sessions to use.
func (r *Resumption) Finish(ctx context.Context) error {
	o := r.Env.BeginExclusive(nil)
	defer o.End()
	if err := r.awaitRanks(ctx, o); err != nil { // a link may have ended since Connect
		return err
	}
	evicted := r.state.Fenced || slices.ContainsFunc(r.Sessions.All(), func(s *session.Session) bool {
		return r.state.Sessions[s.Rank] == mountstate.SessionOpen && !r.of(s).known()
	})
	r.settleRequests()
	if !evicted {
		r.settleUnflushed()
	}
	sizes := r.restoreMappings()
	if err := r.recordLosses(o, evicted); err != nil {
		return err
	}
	r.state.Clean, r.Env.State, r.Sessions.Resumer = false, r.state, nil
	r.restoreHolders()
	restored := r.restoreUnflushed()
	if unlocks := r.restoreLocks(); evicted {
		r.Env.Log.Error().Stringer("instance", r.Sessions.Instance).
			Msg("the session cannot be resumed: the mount goes on without its file locks")
		r.closeSessions() // so that nobody waits for the locks there
		r.Sessions.Cache.Evicted(o, false)
	} else {
		r.continueSessions(o, unlocks)
	}
	for _, in := range restored {
		r.Files.Data.Flush(in)
		r.Caps.Update(in)
	}
	for n, in := range r.Locks.StopIndexers(o) {
		r.unnamed = append(r.unnamed, unnamedLoss{number: n, in: in})
	}
	for in := range r.Inodes.All {
		if size, ok := sizes[in]; ok && in.Cap.Implemented().Has(caps.FileWr) {
			in.Wrote(extent.At(size, 0))
		}
		in.Save()
		r.DropStale(in)
	}
	go r.Env.Exclusively(r.nameLosses)
	return r.state.Pages.Clear()
}

// closeSessions first resumes them once more without any file. A rank has not recovered the sizes of the files
// whose caps it has kept, and would not do so at a close.
func (r *Resumption) closeSessions() (closing []*session.Session) {
	for _, s := range r.Sessions.All() {
		if r.of(s).known() {
			if len(r.of(s).reply.Kept) > 0 {
				s.Send(&wire.SessionResume{Instance: r.Sessions.Instance, Host: r.Sessions.Host,
					Features: session.Features | r.Sessions.Optional, Clean: r.state.Clean})
			}
			s.Send(&wire.SessionClose{})
			s.Flush()
			closing = append(closing, s)
		}
	}
	return closing
}

// End closes the sessions instead of using them.
func (r *Resumption) End(ctx context.Context) (err error) {
	o := r.Env.BeginExclusive(&op.Caller{Cancel: ctx.Done()})
	defer o.End()
	r.Sessions.Closing = true
	if err := r.recordLosses(o, false); err != nil {
		return err
	}
	closed := func(m wire.Message) bool { return m.WireType() == wire.TSessionClosed }
	for _, s := range r.closeSessions() {
		for err == nil && r.of(s).known() && !slices.ContainsFunc(r.of(s).held, closed) {
			err = o.Wait(op.Reason{}, s.Changed.Next())
		}
	}
	return err
}

// settleRequests decides the outcome of the changes that the predecessor had sent.
func (r *Resumption) settleRequests() {
	for _, p := range r.inFlight {
		if p.Stage == mountstate.Appending {
			p.Stage = r.stageOfAppend(p)
		}
		if p.Stage != mountstate.Sent {
			continue
		}
		stage := mountstate.Repeatable // also if it waited for a session
		if r.state.Sessions[p.Rank] == mountstate.SessionOpen {
			rank, isThis := r.of(r.Sessions.With(p.Rank)), func(a wire.AppliedRequest) bool { return a.Tid == p.Tid }
			if !rank.known() {
				stage = mountstate.Uncertain
			} else if i := slices.IndexFunc(rank.reply.Applied, isThis); i >= 0 {
				stage, p.Ino = mountstate.Applied, rank.reply.Applied[i].Ino
			}
		}
		p.Stage = stage
	}
}

// stageOfAppend decides on a buffered append, which the saved size has either accepted whole or not at all.
func (r *Resumption) stageOfAppend(p *mountstate.Progress) mountstate.Stage {
	if in := r.Inodes.Get(p.Ino); in != nil && in.Attr.Size >= uint64(p.Tid) {
		return mountstate.Written
	}
	return mountstate.Repeatable
}

func (r *Resumption) continueSessions(o *op.Op, unlocks []*mountstate.Lock) {
	for _, s := range r.Sessions.All() {
		if !r.of(s).known() {
			s.Unlink() // the next link opens a session
			continue
		}
		for _, m := range r.of(s).held {
			s.Handle(o, m)
		}
	}
	for _, ino := range r.open {
		if in := r.Inodes.Get(ino); in.Cap.ID() == 0 { // it has just migrated
			r.Caps.Requests.Tell(&wire.Request{Op: wire.OpOpen, Ino: ino}, in)
		} else if in.Cap.Unsent() {
			r.Caps.Update(in)
		}
	}
	for _, l := range unlocks {
		r.Locks.Unlock(l.Ino, r.Inodes.Get(l.Ino), heldlocks.LockOf(l))
		r.state.Locks.Remove(l)
	}
}
