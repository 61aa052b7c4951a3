package locksvc

import (
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// Handle takes the messages of deadlock detection. Only an active rank answers.
func (x *Service) Handle(from wire.Rank, msg wire.Message) bool {
	switch m := msg.(type) {
	case *wire.LocksAsk:
		if x.Env.Active() {
			x.Deadlocks.OnQuery(from, m, x.Env.Now)
		}
	case *wire.LocksSaid:
		x.Deadlocks.OnAnswer(from, m, x.Env.Now)
	default:
		return false
	}
	return true
}

// waitGraph implements deadlock.Host.
type waitGraph struct{ *Service }

func (x waitGraph) Send(to wire.Rank, m wire.Message) { x.Deps.Peers.Send(to, 0, m) }

func (x waitGraph) Contention(file int) ([]filelock.Owner, int) {
	t := table(x.files[file])
	if held, waiting := t.Crowd(); waiting > 0 {
		return t.Awaited(), held + waiting
	}
	return nil, 0
}

func (x waitGraph) Peers() (active []wire.Rank) {
	for n := range wire.Rank(wire.MaxRanks) {
		if n != x.Env.Rank && x.Env.PeerActive(n) {
			active = append(active, n)
		}
	}
	return active
}

func (x waitGraph) Refuse(victim *deadlock.Wait) bool {
	w := x.waiters[victim.Request]
	if w == nil || w.ticket != victim.Ticket || x.frozen[w.In] != 0 {
		return false // it has been served, or is moving between ranks
	}
	x.Env.Infof("%s (pid %d) gets EDEADLK: it waits for a file lock of ino %v in a circle over several ranks",
		w.Session.Mount(), w.Lock.PID, w.Ino)
	x.refuse(w, errno.EDEADLK)
	return true
}

func (x waitGraph) Waits(owners []wire.LockOwner) (list []*deadlock.Wait) {
	room := wire.MaxLockGrants
	for _, o := range owners[:min(len(owners), wire.MaxLockOwners)] {
		x.Graph.WaitsOf(filelock.Owner{Client: o.Client, Token: o.Token}, func(place *filelock.Waiter, behind []wire.LockGrant) {
			// A place whose request is still on its way counts as the newest, which postpones the choice.
			wait := wire.LockWait{Owner: o, Ticket: place.Ticket, Since: x.Env.Wall, Behind: behind[:min(len(behind), room)]}
			if w := x.waiters[place.Req]; w != nil {
				wait.Since = w.sinceWall
			}
			room -= len(wait.Behind)
			list = append(list, &deadlock.Wait{LockWait: wait, Request: place.Req})
		})
	}
	return list
}
