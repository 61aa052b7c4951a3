package crossrank

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/twophase"
	"github.com/capstan-fs/capstan/wire"
)

const (
	waitVotes = "other ranks prepare their part"
	waitRetry = "it is tried again, because what it changes is moving between ranks"

	pauseNs      = 20e6
	quickRetries = 8 // between pauses
)

// transaction is the coordinator's side. It replaces the handler of its request.
type transaction struct {
	*Manager
	q *request.Request
	attempt

	// What earlier attempts have found.
	ranks   map[wire.Ino]wire.Rank
	dstFrag wire.Lead  // the fragment with the new name, if its directory is distributed
	dst     wire.Lead  // what the new name links to
	refused errno.Code // by a rank, in the last attempt
	failed  errno.Code // the final answer
	dstPath string

	dstAudited wire.Audited
	replaced   wire.Ino // by a rename

	tries   int
	retryAt int64
}

type attempt struct {
	id      uint64 // 0: not drafted yet
	local   part
	ballot  twophase.Ballot
	others  []wire.Rank // that take part
	verdict errno.Code  // the error to return once the dentries that prove it are locked
	noop    bool        // both names link to one inode
}

// Begin continues the plan of q as a transaction. remote, if not 0, is the inode of q.Remote.Rank.
func (m *Manager) Begin(q *request.Request, remote wire.Ino) errno.Code {
	if q.Replayed { // no transaction replies early
		m.Env.Errorf("%v was answered early, and needs %v of mds.%d", q, remote, q.Remote.Rank)
		return errno.EXDEV
	}
	t := m.add(q)
	if remote != 0 {
		t.ranks[remote] = q.Remote.Rank
	}
	q.Unpin()
	q.Locks.Begin()
	return t.Plan(q)
}

// DetachFrags turns the fragments of an imported fragment into its siblings, one by one. Each is
// a rename into the other rank's directory, of a name that clients do not see.
func (m *Manager) DetachFrags(ino wire.Ino) {
	const verb = "cede" // as `capstan why --json` shows it
	if !m.Requests.HasInternal(verb, ino) {
		m.add(m.Requests.Internal(verb, ino, nil)).q.Wake()
	}
}

func (m *Manager) add(q *request.Request) *transaction {
	t := &transaction{Manager: m, q: q, ranks: map[wire.Ino]wire.Rank{}}
	m.open, q.Handler, q.Authorised = append(m.open, t), t, true
	q.OnFinish(t.close)
	return t
}

func (t *transaction) close() {
	t.ballot.Abort(t.Peers)
	t.open = slices.DeleteFunc(t.open, func(other *transaction) bool { return other == t })
}

// Plan drafts an attempt, and collects the votes of the ranks that lock before this one.
func (t *transaction) Plan(q *request.Request) errno.Code {
	switch {
	case t.failed != errno.OK:
		return t.failed
	case t.Env.Now < t.retryAt:
		return q.ParkUntil(t.retryAt, waitRetry)
	case t.id == 0:
		if e := q.AwaitThaw(nil); e != errno.OK {
			return e
		}
		if e := t.draft(); e != errno.OK {
			return e
		}
		q.Unpin() // the plan of the part looks the same objects up
	}
	switch e := t.local.plan(q, locker.Wr); {
	case e == errno.OK && q.Expect != nil && q.Expect.OneRank && len(t.local.names) < 2:
		return errno.EAGAIN
	case e == errno.OK:
		return t.collectVotes(t.Env.Rank)
	case e == errno.Parked: // participants must not hold their locks meanwhile
		t.abort()
		return e
	case e == errno.EAGAIN, e == errno.ESTALE && t.dstFrag.Ino != 0: // it may have rejoined its directory
		return t.retryLater()
	case e == errno.EXDEV:
		t.ranks[q.Remote.Ino] = q.Remote.Rank
	case e == errno.Redirected: // a name has left with its fragment
		t.dstFrag = wire.Lead{}
	default:
		return t.refuse(e)
	}
	return t.retry()
}

// Apply checks the local part, collects the remaining votes and commits.
func (t *transaction) Apply(q *request.Request) errno.Code {
	if vote := t.local.check(); vote.Errno != 0 {
		return t.onRefusal(t.Env.Rank, &vote)
	}
	if e := t.collectVotes(wire.MaxRanks); e != errno.OK {
		return e
	}
	for _, n := range t.local.names {
		q.DependOn(&n.dn.Stamp, &n.dn.Parent().Stamp)
	}
	switch {
	case t.verdict != errno.OK:
		return t.verdict
	case t.noop:
		return q.Reply(&wire.Reply{})
	}
	whiteout, e := t.AllocWhiteout(q)
	if e != errno.OK {
		return e
	}
	t.commit(whiteout)
	if q.IsInternal() {
		t.DetachFrags(q.Ino)
		return errno.OK
	}
	return q.ReplySafe(t.reply())
}

func (t *transaction) collectVotes(below wire.Rank) errno.Code {
	switch {
	case t.ballot.Ask(t.Peers, t.Env.Rank, below):
		return errno.OK
	case t.voterAbsent():
		return t.retryLater()
	}
	return t.q.ParkLocked(waitVotes)
}

func (t *transaction) voterAbsent() bool {
	rank, prepare := t.ballot.Awaited()
	return prepare != nil && t.Env.Absent(rank)
}

func (t *transaction) onVote(from wire.Rank, m *wire.Prepared) {
	switch {
	case !t.ballot.Vote(from, m):
	case m.Errno != 0:
		if e := t.onRefusal(from, m); e != errno.Parked {
			t.failed = e
			t.q.Wake()
		}
	case m.Asks: // it has restarted, and holds no locks
		t.retryLater()
	default:
		t.dstPath = cmp.Or(m.Path, t.dstPath)
		t.dstAudited = max(m.Audited, t.dstAudited)
		t.q.Wake()
	}
}

// onRefusal keeps what a rank has found for the next attempt.
func (t *transaction) onRefusal(from wire.Rank, m *wire.Prepared) errno.Code {
	switch e := errno.Code(m.Errno); {
	case e == errno.EXDEV && !m.Name.None(): // a third rank has the fragment
		t.dstFrag = m.Found
		return t.retry()
	case e == errno.ESTALE && t.dstFrag.Ino != 0 && t.dstFrag.At == from:
		return t.retryLater()
	case e != errno.EAGAIN && e != errno.EXDEV:
		return t.refuse(e)
	}
	t.refused = errno.OK
	switch {
	case !m.Name.None():
		if (m.Name.Dir == t.q.NewDir || m.Name.Dir == t.dstFrag.Ino) && m.Name.Name == t.q.NewName {
			t.dst = m.Found
		}
	case m.Found.Ino == 0 || from == t.Env.Rank:
		return t.retryLater()
	case m.Found.Ino == t.dstFrag.Ino: // the directory's rank knows where it went
		t.dstFrag = wire.Lead{}
	default:
		t.ranks[m.Found.Ino] = m.Found.At
	}
	return t.retry()
}

// refuse does not return e at once, because the names may link to other inodes by now. The next
// attempt only locks them. If even that is refused, e is final.
func (t *transaction) refuse(e errno.Code) errno.Code {
	if t.verdict != errno.OK {
		return e
	}
	t.refused = e
	return t.retry()
}

func (t *transaction) abort() {
	t.ballot.Abort(t.Peers)
	t.attempt = attempt{}
	ancestry.Forget(t.q)
}

func (t *transaction) retry() errno.Code {
	if (t.tries+1)%quickRetries == 0 {
		return t.retryLater()
	}
	t.tries++
	t.abort()
	t.q.Wake()
	return t.q.Park(waitRetry)
}

// retryLater also forgets what other ranks have reported, which may be outdated by then.
func (t *transaction) retryLater() errno.Code {
	t.tries++
	t.abort()
	clear(t.ranks)
	t.dst, t.dstFrag, t.retryAt = wire.Lead{}, wire.Lead{}, t.Env.Now+pauseNs
	return t.q.ParkUntil(t.retryAt, waitRetry)
}

// commit journals the local part, the request's tid and the commit record in one entry.
func (t *transaction) commit(whiteout wire.Ino) {
	q, first := t.q, &t.local.names[0]
	ino := first.Was.Ino
	if q.Op == wire.OpLink {
		ino = q.Other
		for _, found := range t.ballot.Prepared {
			if found.Ino == ino {
				first.Now.Type = found.Type // only the inode's rank knew it
			}
		}
	}
	ent, path := t.Updates.Begin(), cmp.Or(t.dstPath, t.local.dirPath())
	t.local.apply(ent, path)
	ent.RemoteDir, ent.RemoteAudited = t.dstPath, t.dstAudited
	ent.Replaced = t.replaced
	t.Whiteout(ent, q, first.dn, whiteout)
	t.Coordinator.Commit(&ent.Update, t.id, path, &t.ballot)
	q.Commit(ent, ino)
	held := q.HoldsChange()
	if !held {
		t.Coordinator.Announce(t.id)
	}
	t.local.submitted()
	for _, other := range t.others {
		t.local.countCrossing(other)
	}
	t.ballot = twophase.Ballot{}
	t.Env.Counts.Pacts++
	if held { // the participants keep their locks until they hear of the commit
		t.close()
		q.OnFinish(func() { t.Coordinator.Announce(t.id) })
	}
}

// reply describes this rank's dentries and directories.
func (t *transaction) reply() *wire.Reply {
	q, names := t.q, t.local.names
	dn := names[0].dn
	rep := &wire.Reply{Dir: q.StatDir(dn.Parent())}
	switch {
	case q.Op == wire.OpRename:
		if len(names) > 1 {
			if dir := names[1].dn.Parent(); dir != dn.Parent() {
				rep.Dir2 = q.StatDir(dir)
			}
			rep.Lease = t.Leases.GrantRenamed(names[1].dn, q.Session)
		}
		if q.RenameFlags&wire.RenameExchange != 0 {
			t.Leases.GrantRenamed(dn, q.Session)
		}
		return rep
	case q.Op == wire.OpRmdir: // so that the client lets go of it
		rep.Far = &wire.Far{Ino: names[0].Was.Ino, Rank: names[0].Was.At, Type: names[0].Was.Type}
	case q.Op == wire.OpLink && dn.Inode() != nil:
		rep.Target = q.Stat(dn.Inode())
	case q.Op == wire.OpLink:
		rep.Far = &wire.Far{Ino: dn.Ino(), Rank: names[0].Now.At, Type: dn.Type()}
	}
	rep.Lease = t.Leases.GrantOwn(dn, q.Session)
	return rep
}
