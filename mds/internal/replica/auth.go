package replica

import (
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// original is a lock at the directory's auth rank.
type original struct {
	object
	holders []*holder
	ranks   []wire.Rank    // of holders
	set     locker.LockSet // for withLock

	// Of ifile.
	stale   bool       // a fragment has moved, so the holders' shares are void
	former  *replica   // from before the directory came here; it may still have writers
	waiters waits.List // until all replicas are confirmed
}

// holder is a rank with a replica.
type holder struct {
	rank      wire.Rank
	id        uint64
	granted   int64
	daemon    wire.Instance // that asked for it
	request   uint64
	confirmed bool
	stat      wire.FragStat
}

func (o *original) Traits() locker.Traits { return locker.IsDir | o.p.kind.traits(o) }
func (o *original) Replicas() []wire.Rank { return o.ranks }

func (p *protocol) newOriginal(ino wire.Ino) *original {
	o := &original{object: object{p: p, ino: ino}}
	o.lock().Init(p.typ, o)
	if p.typ == locker.INest {
		lock, _ := p.typ.Table().State("lock") // deltas may be waiting
		o.lock().BeginReplica(lock)
	}
	return o
}

// original returns the lock of a local directory, which it allocates if needed.
func (p *protocol) original(ino wire.Ino) *original {
	if p.originals[ino] == nil {
		p.originals[ino] = p.newOriginal(ino)
	}
	return p.originals[ino]
}

func (o *original) forgetIfUnused() bool {
	unused := len(o.holders) == 0 && o.lock().Idle()
	if unused {
		delete(o.p.originals, o.ino)
	}
	return unused
}

// withLock runs fn with the lock held. want is o.set.Rd or o.set.Wr, and the set must be empty.
func (o *original) withLock(want func(*locker.Lock), fn func()) {
	granted := func() {
		o.p.m.later(func() {
			fn()
			o.set.Release(o.p.Engine)
		})
	}
	o.set.User = granted
	want(o.lock())
	if held, _ := o.set.Acquire(o.p.Engine); held {
		granted()
	}
}

func (o *original) holder(rank wire.Rank) *holder {
	if i := slices.Index(o.ranks, rank); i >= 0 {
		return o.holders[i]
	}
	return nil
}

func (o *original) send(h *holder, m *wire.DirLock) {
	m.Ino, m.ID, o.used = o.ino, h.id, o.p.Env.Now
	o.p.send(h.rank, o.p.kind.fill(o, h.rank, m), m)
}

// grant starts a replica, in place of the rank's previous one.
func (o *original) grant(h *holder) {
	o.drop(h.rank)
	h.id, h.granted = o.p.Env.NewID(), o.p.Env.Now
	o.holders, o.ranks = append(o.holders, h), append(o.ranks, h.rank)
	state := o.p.typ.Table().Row(o.lock().Born()).Name
	o.send(h, &wire.DirLock{Op: wire.ReplicaGrant, Request: h.request, State: state})
}

// enlist makes sure that a rank has, or is about to confirm, a replica of a gathered lock.
func (o *original) enlist(rank wire.Rank) {
	h := o.holder(rank)
	if h == nil || !h.confirmed && o.p.Env.Now >= h.granted+RetryNs {
		h = &holder{rank: rank}
		o.grant(h)
	}
	if !h.confirmed {
		o.p.maintainIn(h.granted + RetryNs - o.p.Env.Now)
	}
}

func (o *original) confirmedBy(rank wire.Rank) bool {
	h := o.holder(rank)
	return h != nil && h.confirmed
}

// dropIf forgets holders, so that no gather waits for them.
func (o *original) dropIf(gone func(*holder) bool) {
	for i, h := range slices.Backward(o.holders) {
		if gone(h) {
			o.holders, o.ranks = slices.Delete(o.holders, i, i+1), slices.Delete(o.ranks, i, i+1)
			o.p.Engine.ReplicaGone(o.lock(), h.rank)
		}
	}
}

func (o *original) drop(rank wire.Rank) { o.dropIf(func(h *holder) bool { return h.rank == rank }) }
func (o *original) dropAll()            { o.dropIf(func(*holder) bool { return true }) }

// restart replaces a replica whose state is in doubt.
func (o *original) restart(rank wire.Rank) {
	switch h := o.holder(rank); {
	case h == nil:
	case o.p.published != nil:
		o.send(h, &wire.DirLock{Op: wire.ReplicaRevoke})
	default:
		o.drop(rank)
		o.p.maintainIn(0)
	}
}

// withdraw revokes all replicas of a published lock without waiting.
func (p *protocol) withdraw(ino wire.Ino) {
	if o := p.originals[ino]; o != nil {
		for _, h := range o.holders {
			p.send(h.rank, p.Log.End(), &wire.DirLock{Op: wire.ReplicaRevoke, Ino: ino, ID: h.id})
		}
		o.dropAll()
		delete(p.originals, ino)
	}
}

func (p *protocol) onDiscover(from wire.Rank, sender wire.Instance, m *wire.DirLock) {
	p.Locate(m.Ino, func(at subtree.Place) {
		switch in := at.Inode; {
		case at.Undecided != nil:
		case in == nil:
			p.send(from, 0, &wire.DirLock{Op: wire.ReplicaRedirect, Ino: m.Ino, Request: m.Request, Auth: at.Rank})
		case in.IsDir() && !in.IsSystem() && !in.IsStray() && !in.IsFrag() &&
			p.Subtrees.FragRow(in) == nil && p.Subtrees.FrozenBy(in) == nil:
			p.published.admit(in, func() {
				o := p.original(m.Ino)
				if h := o.holder(from); h == nil || h.request <= m.Request { // or a later one overtook it
					o.grant(&holder{rank: from, daemon: sender, request: m.Request})
				}
			})
		}
	})
}

func (o *original) fromReplica(from wire.Rank, m *wire.DirLock) {
	switch h, msg := o.holder(from), locker.Msg(m.Msg); {
	case h == nil || !o.p.m.Hooks.SameReplica(h.id, m.ID):
	case m.Op == wire.ReplicaRelease && o.p.published != nil:
		o.drop(from)
		o.forgetIfUnused()
	case m.Op == wire.ReplicaRelease:
		o.restart(from)
	case m.Op == wire.ReplicaConfirm && o.p.gathered != nil:
		h.confirmed, h.stat = true, m.Stat
		o.p.gathered.confirmed(o)
	default:
		if msg.Sums() {
			h.stat = m.Stat
		}
		if err := o.p.Engine.Receive(o.lock(), from, msg); err != nil {
			o.p.Env.Errorf("mds.%d: %v", from, err)
			o.restart(from)
		}
	}
}
