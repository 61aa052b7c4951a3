package recovery

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// strandedChange is a request that was not known to be durable.
type strandedChange struct {
	call   *request.Call
	path   string
	places []place         // of the directories above a deletion or rename
	inodes [4]*inode.Inode // as request.Call.Awaits, referenced
	// acknowledged: a program has seen it succeed.
	acknowledged bool

	// Where it was last sent.
	rank *evictedSession
	tid  wire.Tid

	repetition *request.Call // by the reclaim
	repeated   bool
	withheld   bool
}

type entryName struct {
	dir  wire.Ino
	name string
}

func (ch *strandedChange) applied() bool {
	_, ok := ch.rank.applied[ch.tid]
	return ok
}

// pending reports whether the change has to be repeated.
func (ch *strandedChange) pending() bool { return ch.acknowledged && !ch.repeated && !ch.applied() }

func (ch *strandedChange) names() []entryName {
	switch req := ch.call.Req; {
	case req.Op == wire.OpRename:
		return []entryName{{req.Ino, req.Name}, {req.NewDir, req.NewName}}
	case req.Op.ChangesEntries():
		return []entryName{{req.Ino, req.Name}}
	}
	return nil
}

func (r *reclaim) takeRequests(o *op.Op, s *session.Session) {
	r.saveAcknowledged(s)
	kept, reads := s.TakeAll()
	repeats := map[*request.Call]*strandedChange{}
	for _, ch := range r.changes {
		repeats[ch.repetition] = ch
	}
	for _, e := range kept {
		if e.Call == nil {
			r.ranks[s].flushes = append(r.ranks[s].flushes, e)
			continue
		}
		cl := request.Of(e.Call)
		ch := repeats[cl]
		if ch == nil && (e.Early || s.Known() && !cl.Reclaims) {
			ch = r.strandChange(cl, e.Early)
		} else if !e.Early {
			r.postpone(e.Call)
		}
		if ch != nil && (e.Early || s.Known()) {
			ch.rank, ch.tid = r.ranks[s], e.Tid
			ch.repeated = false
			r.Replies.Settled(o, cl, 0)
		}
	}
	r.postpone(reads...)
}

// saveAcknowledged lets a successor process report a session's changes, should this one die during the reclaim.
func (r *reclaim) saveAcknowledged(s *session.Session) {
	for _, e := range s.Kept() {
		if state := r.Env.State; state != nil && e.Early && request.Of(e.Call).ByProgram() {
			r.saved = append(r.saved, state.Unconfirmed.Add(r.Replies.Describe(request.Of(e.Call))))
		}
	}
}

func (r *reclaim) strandChange(cl *request.Call, acknowledged bool) *strandedChange {
	ch := &strandedChange{call: cl, inodes: cl.Awaits, path: r.Replies.PathOf(cl.Req), acknowledged: acknowledged}
	ch.places = r.placesOf(ch)
	if ch.inodes[2] == nil {
		ch.inodes[2] = r.Inodes.Get(cl.Req.GivenIno) // so that its cap keeps a file without a name
	}
	for _, in := range ch.inodes {
		if in != nil {
			in.Ref()
		}
	}
	if !acknowledged && cl.Progress != nil {
		cl.Progress.Stage = mountstate.Uncertain
	}
	r.changes = append(r.changes, ch)
	return ch
}

// loseChange gives up a request, and the later changes of its program.
func (r *reclaim) loseChange(ch *strandedChange) {
	r.noteAbsent(ch)
	ch.withheld = false
	by, at := ch.call.Author()
	r.cut(by, at)
}

// noteAbsent records what later changes can no longer rely on.
func (r *reclaim) noteAbsent(ch *strandedChange) {
	for _, name := range ch.names() {
		r.lostNames[name] = true
	}
	if ch.resizes() {
		r.lostSizes[ch.victim()] = true
	}
}

// removes reports whether the request deletes or replaces what lies at a place.
func (ch *strandedChange) removes(at inode.Location) bool {
	names := ch.names()
	code := ch.call.Req.Op
	return (code == wire.OpUnlink || code == wire.OpRename) && names[len(names)-1] == entryName{at.Parent, at.Name}
}

// repeat sends a request again. The rank refuses it if it would affect what another client has changed.
func (r *reclaim) repeat(o *op.Op, ch *strandedChange) error {
	req, replacer := *ch.call.Req, r.Inodes.Get(ch.call.Replacer())
	req.Flags = wire.ReqReclaim
	req.Release = nil
	switch {
	case req.Op == wire.OpCreate || req.Op == wire.OpTmpfile:
		req.Want = 0
		req.OpenFlags |= syscall.O_EXCL
	case ch.inodes[0] != nil:
		req.Expect = ch.expectation()
	case slices.ContainsFunc(ch.names(), func(name entryName) bool { return r.lostNames[name] }):
		return op.ErrLost // the name may lead to another inode than it did
	}
	if replacer != nil && !r.stored(o, replacer, ch) {
		return op.ErrLost
	}
	ch.repetition = r.newCall(&req, func(m *wire.Reply) {
		ch.repeated = true
		r.noteSnapshot(m, ch.path, req.UID)
	})
	ch.repetition.Repeats(ch.call)
	return r.ask(o, ch.rank, ch.repetition)
}

// expectation names the inodes on which an asynchronous request was completed.
func (ch *strandedChange) expectation() *wire.Expect {
	in, replaced := ch.inodes[2], ch.inodes[3]
	switch op := ch.call.Req.Op; {
	case op == wire.OpUnlink || op == wire.OpRmdir:
		return &wire.Expect{Name: new(in.Ino)}
	case op == wire.OpRename && replaced != nil:
		return &wire.Expect{Name: new(in.Ino), NewName: new(replaced.Ino)}
	case op == wire.OpRename:
		return &wire.Expect{Name: new(in.Ino), NewName: new(wire.Ino)}
	}
	return nil
}

// stored reports whether a file that is about to replace another has all that was written before the rename.
func (r *reclaim) stored(o *op.Op, in *inode.Inode, rename *strandedChange) bool {
	if f := r.files[in]; f != nil {
		r.restore(o, f)
		_, at := rename.call.Author()
		if f.lost || f.restored < len(f.runs) && f.runs[f.restored].At < at {
			return false
		}
	}
	return !r.over() && r.Data.Settle(o, in) == nil && !r.over() && in.Unreported() == nil
}
