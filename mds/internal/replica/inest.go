package replica

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// idleNs is how long replicas of inest outlast the latest gather.
const idleNs = 3e9

// Deltas is the owner of the recursive statistics. It calls done by the deadline.
type Deltas interface {
	// Report sends the changes below some subtree roots to the rank that has their dentries.
	Report(to wire.Rank, roots []wire.Ino, timeoutNs int64, keepDelegations bool, done func())
	// Absorb propagates the changes that this rank has made or received.
	Absorb(deadline int64, done func())
}

// Rstats replicates inest, which guards a directory's recursive statistics. The lock rests in a
// writable state: mix with replicas, and lock without. A reader takes it to tsyn or sync, and on the
// way the replicas report their deltas and the auth rank absorbs them.
//
// Only the propagation of a delta needs the wrlock. Deltas therefore also arise during a gather, so
// a reader never joins one in progress. All who arrive meanwhile share the next.
type Rstats struct {
	Deltas Deltas

	p     *protocol
	reads map[wire.Ino][]*gather // the current gather and at most one more
}

type gather struct {
	roots    map[wire.Rank][]wire.Ino
	deadline int64
	readers  []func()
	exact    bool // some reader needs the asynchronous operations

	started, absorbing, absorbed bool
}

// TryWrite reports whether a delta may be propagated into a directory of any rank in this step.
func (n *Rstats) TryWrite(dir wire.Ino) bool {
	if o := n.p.originals[dir]; o != nil {
		return o.lock().Free(locker.Wr, locker.Owner{})
	}
	r := n.p.replicas[dir]
	return r == nil || r.lock().Free(locker.Wr, locker.Owner{})
}

// Read calls fn under the rdlock of a directory. roots are the subtrees below it, by rank. Ranks
// that have not reported by the deadline lose their replicas.
func (n *Rstats) Read(dir wire.Ino, roots map[wire.Rank][]wire.Ino, deadline int64, fn func()) {
	n.join(dir, roots, deadline, fn).exact = true
}

// Peek is Read, but the other ranks recall no delegations for it.
func (n *Rstats) Peek(dir wire.Ino, roots map[wire.Rank][]wire.Ino, deadline int64, fn func()) {
	n.join(dir, roots, deadline, fn)
}

func (n *Rstats) join(dir wire.Ino, roots map[wire.Rank][]wire.Ino, deadline int64, fn func()) *gather {
	queue := n.reads[dir]
	if len(queue) == 0 {
		n.p.m.later(func() { n.next(dir) })
	}
	if len(queue) == 0 || queue[len(queue)-1].started {
		queue = append(queue, &gather{roots: map[wire.Rank][]wire.Ino{}})
		n.reads[dir] = queue
	}
	g := queue[len(queue)-1]
	g.deadline, g.readers = max(g.deadline, deadline), append(g.readers, fn)
	for rank, list := range roots {
		list = slices.Concat(g.roots[rank], list)
		slices.Sort(list)
		g.roots[rank] = slices.Compact(list)
	}
	return g
}

// next starts a gather. The previous one is over, and the lock is writable again.
func (n *Rstats) next(dir wire.Ino) {
	o := n.p.original(dir)
	if n.current(dir) != nil {
		n.reads[dir] = n.reads[dir][1:]
	}
	if len(n.reads[dir]) == 0 {
		delete(n.reads, dir)
		o.forgetIfUnused()
		return
	}
	g := n.reads[dir][0]
	g.started = true
	o.dropIf(func(h *holder) bool {
		_, needed := g.roots[h.rank]
		return !needed
	})
	o.withLock(o.set.Rd, func() {
		for _, fn := range g.readers {
			fn()
		}
		n.p.m.later(func() { n.next(dir) })
	})
	n.enlist(o, g)
}

func (n *Rstats) current(dir wire.Ino) *gather {
	if queue := n.reads[dir]; len(queue) > 0 && queue[0].started {
		return queue[0]
	}
	return nil
}

// enlist grants the missing replicas. They start in lock, and report before they confirm.
func (n *Rstats) enlist(o *original, g *gather) {
	for _, rank := range slices.Sorted(maps.Keys(g.roots)) {
		if n.p.Env.FSMap == nil || n.p.Env.PeerActive(rank) { // or it would drop the grant, or serve it late
			o.enlist(rank)
		}
		n.p.maintainIn(g.deadline - n.p.Env.Now)
	}
}

// Awaits lists the ranks that the gather of a directory is waiting for.
func (n *Rstats) Awaits(dir wire.Ino) (ranks []wire.Rank) {
	if o, g := n.p.originals[dir], n.current(dir); g != nil && !g.absorbing {
		unacked := o.lock().Gathering()
		ranks = slices.DeleteFunc(slices.Sorted(maps.Keys(g.roots)), func(rank wire.Rank) bool {
			return o.confirmedBy(rank) && !slices.Contains(unacked, int32(rank))
		})
	}
	return ranks
}

func (n *Rstats) traits(o *original) locker.Traits {
	if g := n.current(o.ino); g != nil && len(g.roots) > 0 {
		return locker.Boundary
	}
	return 0
}

func (n *Rstats) fill(o *original, to wire.Rank, m *wire.DirLock) journal.Pos {
	if g := n.current(o.ino); g != nil && (m.Op == wire.ReplicaGrant || locker.Msg(m.Msg) == locker.MsgLock) {
		m.Roots, m.Timeout, m.KeepDelegations = g.roots[to], max(g.deadline-n.p.Env.Now, 1), !g.exact
	}
	return 0
}

func (n *Rstats) absorb(o *original) bool {
	g := n.current(o.ino)
	if g != nil && !g.absorbing && len(n.Awaits(o.ino)) == 0 {
		g.absorbing = true
		n.p.m.later(func() {
			n.Deltas.Absorb(g.deadline, func() {
				g.absorbed = true
				n.p.Engine.Touch(o.lock())
			})
		})
	}
	return g == nil || g.absorbed
}

func (n *Rstats) confirmed(o *original) { n.p.Engine.Touch(o.lock()) }

// accept leaves a previous replica to finish its report, which a former auth rank may wait for.
func (n *Rstats) accept(_ wire.Rank, m *wire.DirLock) *replica {
	n.p.maintainIn(idleNs)
	return n.p.newReplica(m.Ino)
}

func (n *Rstats) collect(r *replica, done func(wire.FragStat, journal.Pos)) {
	n.Deltas.Report(r.auth, r.value.Roots, r.value.Timeout, r.value.KeepDelegations, func() { done(wire.FragStat{}, 0) })
}

func (n *Rstats) maintain() {
	now := n.p.Env.Now
	for _, o := range sorted(n.p.originals) {
		switch g := n.current(o.ino); {
		case g == nil && now >= o.used+idleNs:
			o.dropAll()
			o.forgetIfUnused()
		case g == nil || g.absorbing:
		case now < g.deadline:
			n.enlist(o, g)
		default:
			for _, rank := range n.Awaits(o.ino) {
				delete(g.roots, rank)
				o.drop(rank)
			}
		}
		n.p.Engine.Touch(o.lock())
	}
	for _, r := range sorted(n.p.replicas) {
		if now >= r.used+idleNs {
			r.release()
		}
	}
	if len(n.p.originals)+len(n.p.replicas) > 0 {
		n.p.maintainIn(RetryNs)
	}
}

// onLevel1Ack takes the one answer that a rank of level 1 has for a grant and for a lock message.
func (n *Rstats) onLevel1Ack(from wire.Rank, id uint64) {
	for _, o := range n.p.originals { // at most one has the id
		m := wire.DirLock{Op: wire.ReplicaConfirm, ID: id}
		if o.confirmedBy(from) {
			m.Op, m.Msg = wire.ReplicaAnswer, uint8(locker.MsgLockAck)
		}
		o.fromReplica(from, &m)
	}
}
