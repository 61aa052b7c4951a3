package locksvc

import (
	"math"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// A client that alone keeps asking about a file's locks, as Samba does for each read and write, gets a
// delegation for queries only. It grants nothing under that, so the table stays true, and the delegation
// ends with its term even if the client is silent.

// queryTermNs allows for a client's clock that runs 1 % slower.
const queryTermNs = wire.LockTermNs + wire.LockTermNs/100

// placeholder is the lock of a client that has such a delegation and no lock of its own. It keeps the
// file cached, and makes an export or an eviction treat the client like any holder.
var placeholder = wire.FileLock{Type: wire.LockRead, Owner: math.MaxUint64, End: filelock.EOF}

// delegateQueries follows a query that has found no conflict, and may add a delegation to its reply.
func (x *Service) delegateQueries(q *request.Request, rep *wire.Reply) {
	if !x.delegations.users.queried(q.Ino) || x.delegations.byFile[q.In] != nil || !x.mayDelegate(q) {
		return
	}
	d := &delegation{in: q.In, session: q.Session, mode: wire.LockWrite, ticket: x.Env.NewID(), until: x.Env.Now + queryTermNs}
	d.queriesUntil = d.until
	if t := x.ensureTable(q.In); t.Empty() {
		if outcome, _, _ := t.Lock(placeholder, q.Session.ID(), q.ID()); outcome != filelock.Granted {
			x.changed(q.In, nil, 0)
			return
		}
		d.hasPlaceholder = true
	}
	rep.Lock.Ticket = d.ticket
	x.grantDelegation(q, d, rep)
}

// endQueries ends a delegation for queries.
func (x *Service) endQueries(d *delegation) {
	x.endDelegation(d)
	if d.hasPlaceholder {
		granted, _ := table(d.in).UnlockOwner(filelock.Owner{Client: d.session.ID(), Token: placeholder.Owner}, false)
		x.changed(d.in, granted, 0)
	}
}

// awaitQueries parks q until a delegation for queries is returned or over. No lock can be hidden under it,
// so even a request that must not block waits, instead of being refused without cause.
func (x *Service) awaitQueries(q *request.Request, d *delegation) errno.Code {
	if x.Env.Now >= d.queriesUntil {
		x.endQueries(d)
		return errno.OK
	}
	x.recall(d)
	d.returned.Wait(q.Waker())
	return q.ParkUntil(d.queriesUntil, waitReturn)
}
