package crossrank

import (
	"cmp"
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/twophase"
	"github.com/capstan-fs/capstan/wire"
)

// Participation is this rank's part of another rank's transaction. It runs as an internal request,
// which keeps its locks from the vote until the outcome. It xlocks the version locks of its
// dentries and of a directory that it removes.
type Participation struct {
	twophase.Part
	part part
	q    *request.Request // nil while it is in doubt
}

func (x *Participation) String() string {
	return fmt.Sprintf("our part of the %v of %s for mds rank %d", x.Request.Op, x.Request.Host, x.Coordinator)
}

func (x *Participation) Plan(q *request.Request) errno.Code {
	if !x.part.valid() {
		x.part.Env.Errorf("mds.%d sent an invalid part of a transaction: %+v", x.Coordinator, x.Request)
		return x.refuse(refusal(errno.EIO))
	}
	q.MustSucceed = x.Redo()
	e := x.part.plan(q, locker.X)
	if e == errno.OK || e == errno.Parked {
		return e
	}
	vote := wire.Prepared{Errno: uint32(e), Found: wire.Lead{Ino: q.Remote.Ino, At: q.Remote.Rank}}
	if names := x.Request.Names; e == errno.Redirected && len(names) > 0 { // a third rank has the fragment
		vote.Errno, vote.Name, vote.Found.Type = uint32(errno.EXDEV), names[len(names)-1].Name, record.ModeDir
	}
	return x.refuse(vote)
}

func (x *Participation) Apply(*request.Request) errno.Code {
	vote := x.part.check()
	if vote.Errno != 0 {
		return x.refuse(vote)
	}
	vote.Path = x.part.dirPath()
	vote.Audited = x.part.audited()
	x.part.Locked(x, vote)
	if x.Redo() {
		return errno.OK
	}
	return errno.Detached
}

func (x *Participation) refuse(vote wire.Prepared) errno.Code {
	if x.Redo() {
		x.part.Env.Fail(fmt.Errorf("mds: cannot apply the committed %v of mds.%d: errno %d for %+v",
			x.Request.Op, x.Coordinator, vote.Errno, x.Request))
	} else {
		x.part.Refuse(x, &vote)
	}
	return errno.Code(vote.Errno)
}

// participantHost implements twophase.Host.
type participantHost struct{ *Manager }

func (participantHost) New() *Participation     { return &Participation{} }
func (participantHost) Unlock(x *Participation) { x.q.Finish() }

func (h participantHost) Lock(x *Participation) {
	x.part, x.q = h.newPart(x.Request), h.Requests.Internal("part", 0, x)
	if x.Redo() {
		x.part.committed, x.part.ancestors = true, nil
	}
	// The client keeps its caps and leases on what it changes itself (4.12).
	x.q.Locks.Owner.Client = x.Request.Client
	x.q.Author = cmp.Or(h.Requests.Sessions.Get(x.Request.Client), x.q.Author)
	x.q.Run()
}

func (h participantHost) Journal(rec record.Transaction) journal.Pos {
	h.Updates.Defer(rec)
	return h.Updates.Submit(h.Updates.Begin())
}

func (h participantHost) Apply(x *Participation, rec record.Transaction) journal.Pos {
	ent := h.Updates.Begin()
	x.part.apply(ent, x.Path())
	ent.Parts = append(ent.Parts, rec)
	pos := h.Updates.Submit(ent)
	x.part.submitted()
	x.part.countCrossing(x.Coordinator)
	return pos
}
