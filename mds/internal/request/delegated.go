package request

import (
	"cmp"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// WaitDelegation is the reason of a request that waits for a client's asynchronous operations.
const WaitDelegation = "a client sends its changes of a delegated directory"

// recalled is what such a request waits for.
type recalled struct{ dirs []*cache.Inode }

// Async reports whether the client has completed the request under a delegation.
func (q *Request) Async() bool { return q.Flags&wire.ReqAsync != 0 && !q.Replayed }

// Acknowledged reports whether a program has already seen the request succeed. A lack of space must
// not fail it then.
func (q *Request) Acknowledged() bool { return q.Async() || q.Replayed || q.Reclaims() }

// awaitDelegates parks the request while in or its parent is delegated (D2). The holder's own
// requests arrive in order, and wait only if they could make its next predictions wrong.
func (q *Request) awaitDelegates(in *cache.Inode) errno.Code {
	for _, dir := range [...]*cache.Inode{in, in.Parent()} {
		switch rec := issuer.Delegate(dir); {
		case rec == nil || q.Async():
		case rec.Client != q.Session.ID() && q.Flags&wire.ReqPrefetch != 0:
			return errno.EBUSY
		case rec.Client != q.Session.ID(), q.Op.ChangesEntries() && (dir == in || !in.IsDir()):
			return q.recall([]*cache.Inode{dir})
		}
	}
	return errno.OK
}

// RecallBelow parks the request while a directory at or below root is delegated.
func (q *Request) RecallBelow(root *cache.Inode) errno.Code {
	if root != nil && root.IsDir() {
		if dirs := q.p.Caps.Delegations.Below(root.Ino()); len(dirs) > 0 {
			return q.recall(dirs)
		}
	}
	return errno.OK
}

// RecallAround is RecallBelow that includes the parent of root, and the grandparent of a fragment. It also
// recalls the read delegations and loans that cover files there.
func (q *Request) RecallAround(root *cache.Inode) errno.Code {
	if e := q.p.ReadReplicas.BeforeExport(q, root); e != errno.OK {
		return e
	}
	if dirs := q.p.Caps.ReadDelegations.Covering(root); len(dirs) > 0 {
		State[recalled](q).dirs = dirs
		q.p.Caps.ReadDelegations.Recall(dirs, q.Waker())
		return q.Park(WaitDelegation)
	}
	above := root.Parent()
	if issuer.Delegate(above) == nil && root.IsFrag() && above != nil {
		above = above.Parent()
	}
	if issuer.Delegate(above) != nil {
		return q.recall([]*cache.Inode{above})
	}
	return q.RecallBelow(root)
}

func (q *Request) recall(dirs []*cache.Inode) errno.Code {
	State[recalled](q).dirs = dirs
	q.p.Caps.Delegations.Recall(dirs, q.Waker())
	return q.Park(WaitDelegation)
}

// DelegateBlockers names the first client that a request with the reason WaitDelegation waits for.
func (q *Request) DelegateBlockers() []waits.Blocker {
	if q.Reason != WaitDelegation {
		return nil
	}
	for _, dir := range State[recalled](q).dirs {
		if rec := cmp.Or(issuer.Delegate(dir), q.p.Caps.ReadDelegations.Holder(dir)); rec != nil {
			return []waits.Blocker{q.p.Caps.Revokes.Blocker(rec.Client, dir, nil)}
		}
	}
	return nil
}
