package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/wire"
)

// waitGraph implements deadlock.Host.
type waitGraph struct{ *Rank }

func (r waitGraph) Files() int                        { return len(r.lockFiles) }
func (r waitGraph) Send(to wire.Rank, m wire.Message) { r.peers.Send(to, 0, m) }

func (r waitGraph) Contention(file int) ([]filelock.Owner, int) {
	t := r.lockFiles[file].File().Locks
	if held, waits := t.Crowd(); waits > 0 && !r.cfg.Wrong.Has(wrong.NoDeadlock) {
		return t.Awaited(), held + waits
	}
	return nil, 0
}

// Peers are those that may know of waits.
func (r waitGraph) Peers() (out []wire.Rank) {
	if r.env.FSMap == nil {
		return nil
	}
	for n, in := range r.env.FSMap.Ranks {
		if n != r.cfg.Rank && in.State == stateActive {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out
}

// Refuse answers a request of ours that waits for itself, if it still waits.
func (r waitGraph) Refuse(w *deadlock.Wait) bool {
	q := r.flocking[w.Request]
	if q == nil || ext(q).place != w.Ticket {
		return false // it was served, or its place came from another rank and its request has yet to
	}
	if x := r.frozenBy(q.In); x != nil && slices.Contains(x.lockers.files, q.In) {
		return false // the table is on its way to another rank
	}
	r.logf(LogInfo, "%s (pid %d) gets EDEADLK: it waits for a file lock of ino %v in a circle over several ranks", q.Session.Mount(), q.Lock.PID, q.Ino)
	r.sessions.Send(q.Session, 0, uint64(q.Tid), &wire.Reply{Tid: q.Tid, Errno: uint32(eDEADLK)})
	r.stopWaiting(q)
	return true
}

// Waits lists which of the owners wait here, and for whose grants.
func (r waitGraph) Waits(owners []wire.LockOwner) (out []*deadlock.Wait) {
	grants := 0
	for _, o := range owners[:min(len(owners), wire.MaxLockOwners)] {
		r.flocks.WaitsOf(filelock.Owner{Client: o.Client, Token: o.Token}, func(w *filelock.Waiter, behind []wire.LockGrant) {
			x := &deadlock.Wait{LockWait: wire.LockWait{Owner: o, Ticket: w.Ticket, Behind: behind[:min(len(behind), wire.MaxLockGrants-grants)]}, Request: w.Req}
			if q := r.flocking[w.Req]; q != nil {
				x.Since = ext(q).queued
			}
			grants += len(x.Behind)
			out = append(out, x)
		})
	}
	return out
}

// aboutLocks takes what ranks say to each other here. Who is not active says nothing.
func (r *Rank) aboutLocks(ev *Event) bool {
	switch m := ev.Msg.(type) {
	case *wire.LocksAsk:
		if r.env.State == stateActive {
			r.deadlocks.OnQuery(ev.Rank, m, r.env.Now)
		}
	case *wire.LocksSaid:
		r.deadlocks.OnAnswer(ev.Rank, m, r.env.Now)
	default:
		return false
	}
	return true
}
