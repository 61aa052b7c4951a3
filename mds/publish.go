package mds

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Directories of ours that other ranks have replicas of, since they have something below (replica.go). The lock ipolicy guards what is
// known of them, and the tables of package locker drive it between the ranks:
//
//	sync   every rank may go by its replica, without a word
//	lock   nobody does: the directory is being renamed, pinned, handed over, or its rules change
//
// Who changes any of that takes the lock before all others, and so holds nothing while the replicas let go. They do at once: nobody holds them,
// one looks at them within a step. A rank that has died lets go when the map says that it is replaced (V5).

type published struct {
	locker.Plain
	r      *Rank
	ino    wire.Ino
	lock   [1]locker.Lock
	others []farReplica // in the order of their ranks
	ranks  []wire.Rank  // … these
}

// farReplica is another rank's replica.
type farReplica struct {
	rank wire.Rank
	life wire.Instance // of that rank
	id   uint64
	ask  uint64 // the question that it answers
}

// Key implements locker.Object, as do the methods below.
func (p *published) Key() locker.Key       { return locker.Key{Shared: true, Dentry: true, Ino: p.ino} }
func (p *published) Locks() []locker.Lock  { return p.lock[:] }
func (p *published) Traits() locker.Traits { return locker.IsDir }
func (p *published) Replicas() []wire.Rank { return p.ranks }

// policy is the lock of what other ranks know of a directory; nil: they know nothing of it.
func (r *Rank) policy(in *cache.Inode) *locker.Lock {
	if len(r.published) == 0 || r.fault(FaultReplicaStays) {
		return nil
	}
	if p := r.published[in.Ino()]; p != nil {
		return &p.lock[0]
	}
	return nil
}

// policyBelow names these locks of in and of all below it: it goes to another rank.
func (r *Rank) policyBelow(q *request.Request, in *cache.Inode) {
	var below []wire.Ino
	for ino := range r.published {
		if at := r.cache.Inode(ino); at != nil && r.holds(in, at) {
			below = append(below, ino)
		}
	}
	slices.Sort(below)
	for _, ino := range below {
		q.Locks.X(&r.published[ino].lock[0])
	}
}

// holds reports whether in, a directory or a fragment of one, is at or above at.
func (r *Rank) holds(in, at *cache.Inode) bool {
	for ; at != nil && at != in; at = at.Container() {
	}
	return at != nil
}

// upper is what other ranks know of in.
func (r *Rank) upper(in *cache.Inode) *wire.Upper {
	v := &wire.Upper{At: r.cfg.Rank, Pin: in.Rec.ExportPin()}
	for _, name := range [...]string{distributedXattr, randomXattr} {
		if val, has := in.Rec.Xattr(name); has {
			v.Rules = append(v.Rules, wire.KV{Key: name, Val: val})
		}
	}
	up := in.Parent()
	switch m := r.subtrees.Get(in.Ino()); {
	case in == r.root || up == nil || in.IsStray():
	case m != nil && m.State == record.Imported:
		v.Up, v.Name, v.At = r.subtrees.KnownDir(m.Parent), m.Name, m.Rank
	default:
		if v.Up, v.Name = r.subtrees.KnownDir(up.Ino()), in.Primary().Name(); v.Up != up.Ino() { // it is another rank's
			v.At = r.subtrees.Get(up.Ino()).Rank
		}
	}
	return v
}

// onDiscover gives a rank a replica, or says who can.
func (r *Rank) onDiscover(from wire.Rank, life wire.Instance, m *wire.Discover) {
	r.locator.Locate(m.Ino, func(at subtree.Place) {
		switch {
		case at.Undecided != nil: // it is on its way: the other one asks again
		case at.Inode == nil:
			r.peers.Send(from, 0, &wire.Replica{Ino: m.Ino, At: int32(at.Rank) + 1, Ask: m.Ask})
		case r.mayPublish(at.Inode): // else it asks again, too
			r.publish(at.Inode, from, life, m.Ask)
		}
	})
}

// mayPublish reports whether in is a directory of which nobody is about to change what others would know: a rename by several ranks, say, that
// was promised when nobody knew it.
func (r *Rank) mayPublish(in *cache.Inode) bool {
	return in.IsDir() && !in.IsSystem() && !in.IsFrag() && r.subtrees.FragRow(in) == nil && !in.IsStray() && r.subtrees.FrozenBy(in) == nil && !in.Lock[cache.LockLink].Held(locker.X) && !in.Lock[cache.LockXattr].Held(locker.X)
}

func (r *Rank) publish(in *cache.Inode, to wire.Rank, life wire.Instance, ask uint64) {
	p := r.published[in.Ino()]
	if p == nil {
		if r.published == nil {
			r.published = map[wire.Ino]*published{}
		}
		p = &published{r: r, ino: in.Ino()}
		p.lock[0].Init(locker.IPolicy, p)
		r.published[p.ino] = p
	}
	i, has := slices.BinarySearch(p.ranks, to)
	if has && p.others[i].ask > ask {
		return // it has asked again since, and been answered
	}
	p.end(to)
	r.copySeq++
	f := farReplica{to, life, uint64(r.cfg.Epoch)<<32 | r.copySeq, ask}
	p.others, p.ranks = slices.Insert(p.others, i, f), slices.Insert(slices.Clone(p.ranks), i, to)
	m := &wire.Replica{Ino: p.ino, ID: f.id, Ask: ask, State: locker.IPolicy.Table().Row(p.lock[0].Born()).Name}
	if m.State == "sync" {
		m.Upper = r.upper(in)
	}
	r.peers.Send(to, r.log.End(), m)
}

// end forgets a rank's replica, if it has one.
func (p *published) end(of wire.Rank) (id uint64) {
	i, has := slices.BinarySearch(p.ranks, of)
	if !has {
		return 0
	}
	id = p.others[i].id
	p.others, p.ranks = slices.Delete(p.others, i, i+1), slices.Delete(slices.Clone(p.ranks), i, i+1)
	p.r.engine.ReplicaGone(&p.lock[0], of)
	return id
}

// unpublish: the directory is not ours any more, or what ranks know of it has changed otherwise. They ask again.
func (r *Rank) unpublish(ino wire.Ino) {
	p := r.published[ino]
	if p == nil {
		return
	}
	for len(p.ranks) > 0 {
		to := p.ranks[0]
		r.peers.Send(to, r.log.End(), &wire.Replica{Ino: ino, ID: p.end(to), Over: true})
	}
	delete(r.published, ino)
}

// tellReplica says a word to a rank, with what is known of the directory where that may be read now.
func (r *Rank) tellReplica(to wire.Rank, p *published, word locker.Msg) {
	i, _ := slices.BinarySearch(p.ranks, to)
	m := &wire.Replica{Ino: p.ino, ID: p.others[i].id, Word: uint8(word)}
	if in := r.cache.Inode(p.ino); word.Data() && in != nil {
		m.Upper = r.upper(in)
		r.peers.Send(to, r.log.End(), m)
		return
	}
	r.peers.Send(to, 0, m)
}

// onReplicaSays hears of a rank's replica of a directory of ours.
func (r *Rank) onReplicaSays(from wire.Rank, m *wire.ReplicaSays) {
	p := r.published[m.Ino]
	if p == nil {
		return
	}
	i, has := slices.BinarySearch(p.ranks, from)
	if !has || p.others[i].id != m.ID {
		return // of another life
	}
	if m.Over {
		p.end(from)
		r.tidyPublished(p)
		return
	}
	if err := r.engine.Receive(&p.lock[0], from, locker.Msg(m.Word)); err != nil {
		r.logf(LogError, "mds.%d: %v", from, err)
		r.peers.Send(from, 0, &wire.Replica{Ino: p.ino, ID: m.ID, Over: true})
	}
}

func (r *Rank) tidyPublished(p *published) {
	if len(p.ranks) == 0 && p.lock[0].Idle() {
		delete(r.published, p.ino)
	}
}

// publishedUp: the session toward a rank begins anew, and what it was told may be lost. It may read its replicas until it says that they are over.
func (r *Rank) publishedUp(to wire.Rank) {
	for _, ino := range slices.Sorted(maps.Keys(r.published)) {
		if i, has := slices.BinarySearch(r.published[ino].ranks, to); has {
			r.peers.Send(to, 0, &wire.Replica{Ino: ino, ID: r.published[ino].others[i].id, Over: true})
		}
	}
}

// replicasGone takes a new map: it lets those ranks go whose holders have been replaced, as none of them answers any more.
func (r *Rank) replicasGone() {
	for _, ino := range slices.Sorted(maps.Keys(r.published)) {
		p := r.published[ino]
		for _, f := range slices.Clone(p.others) {
			if r.env.Holder(f.rank) != f.life || r.env.FSMap.Ranks[f.rank].State == clustermap.RankStopped {
				p.end(f.rank)
			}
		}
		r.tidyPublished(p)
	}
	if len(r.replicas) > 0 {
		r.heardAbove() // ours of a rank that has a new holder cannot be read any more
	}
}
