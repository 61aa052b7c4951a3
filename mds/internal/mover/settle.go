package mover

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// retryNs is the pause after an object could not be removed.
const retryNs = 10e9

// settle brings a file with a Move closer to having one copy. It does nothing while the owner may go on.
func (m *Mover) settle(in *cache.Inode) {
	m.Watch(in)
	f := m.files[in.Ino()]
	if f.working || m.Env.Now < f.retryAt || in.Primary() == nil || m.leaving(in) {
		return
	}
	if _, unconfirmed := m.Env.AwaitedOSD(); unconfirmed && f.inherited { // the newer record may name the other copy
		return
	}
	move, _ := in.Rec.Move()
	if move.Copying {
		if !m.ownerIsGone(in, move.Owner) {
			return
		}
		move = record.Move{Pool: move.Pool, End: move.End, Owner: move.Owner}
		in.Rec.SetMove(move)
		m.counts.GivenUp++
		m.submit(in)
	}
	if move.Owner != (wire.Instance{}) && !m.fenced(move.Owner) {
		return
	}
	f.working = true
	in.Pin()
	m.whenStored(in, func() { m.confirm(in, move) })
}

// leaving reports whether an export waits for the file, or the rank has stopped serving it.
func (m *Mover) leaving(in *cache.Inode) bool {
	return !m.Env.Active() || m.Subtrees.FrozenBy(in) != nil
}

// ownerIsGone evicts an owner that is taken for dead. After an import, it has yet to find this rank.
func (m *Mover) ownerIsGone(in *cache.Inode, owner wire.Instance) bool {
	s := m.Sessions.Get(owner.Nonce)
	if s.Missing() {
		m.Sessions.Evict(s, "it fell silent while it was moving files to another pool")
	}
	return s == nil && !m.Arrivals.Has(in, m.Env.Now)
}

// fenced reports whether no write of the owner can arrive any more, and asks for that if not (PM3).
func (m *Mover) fenced(owner wire.Instance) bool {
	holds, asked := m.fences[owner]
	if !asked {
		m.fences[owner] = false
		m.Fence(owner, "it has left files half moved to another pool")
	}
	return holds
}

// whenStored waits until the file's directory object has its record. So the record names a complete copy
// even if the journal is lost (PM4).
func (m *Mover) whenStored(in *cache.Inode, then func()) {
	dn := in.Primary()
	m.Cache.WhenIndexed(dn, func() {
		if in.Primary() != dn {
			m.whenStored(in, then)
			return
		}
		then()
	})
}

// confirm guards against a record that an old disk has brought back. Removals begin with the first object,
// so a file without holes that lacks it has its data in the other pool.
func (m *Mover) confirm(in *cache.Inode, move record.Move) {
	v := &in.Rec
	ownsFirstObject := v.Size > 0 && !v.Sparse && v.Inline() == nil && !provided(v.Snapshots().Origins)
	if !m.files[in.Ino()].inherited || !ownsFirstObject {
		m.remove(in, move)
		return
	}
	change := v.Change
	first := wire.DataObject(v.Layout().Pool, in.Ino(), 0)
	m.Data.Store.Do(0, first, []wire.ObjOp{{Kind: wire.ObjStat}}, func(e uint32, _ []wire.ObjResult) {
		switch {
		case e == 0:
			m.remove(in, move)
		case e != objio.NotFound:
			m.pause(in, fmt.Errorf("stat %v: errno %d", first, e))
		case v.Change != change:
			m.pause(in, nil)
		default:
			m.Env.Errorf("%v has no data in its pool, so its objects in pool %d are kept: run `capstan fsck`", in, move.Pool)
			m.finish(in)
		}
	})
}

func provided(origins []wire.Origin) bool {
	return slices.ContainsFunc(origins, func(o wire.Origin) bool { return o.Size > 0 })
}

// remove deletes the copy that the layout does not name. It gives way to an export.
func (m *Mover) remove(in *cache.Inode, move record.Move) {
	// A rank of an earlier release lets an empty file take any pool, also that of its Move.
	if move.Pool == in.Rec.Layout().Pool || m.Env.OSDMap != nil && m.Env.OSDMap.PoolGone(move.Pool) {
		m.releaseOrigins(in)
		return
	}
	m.Data.Remove(purge.Removal{File: in, Pool: move.Pool, End: move.End,
		Yield: func() bool { return m.leaving(in) },
		Done: func(finished bool, err error) {
			if finished {
				m.releaseOrigins(in)
			} else {
				m.pause(in, err)
			}
		}})
}

// releaseOrigins ends the holds of a clone that no longer reads from its snapshots.
func (m *Mover) releaseOrigins(in *cache.Inode) {
	origins := in.Rec.Snapshots().Origins
	if len(origins) == 0 || provided(origins) || !in.Rec.Moved().WasClone {
		m.finish(in)
		return
	}
	m.Strays.Holds.Release(in, func() {
		if m.Env.Active() {
			in.Rec.SetOrigins(nil, 0)
		}
		m.finish(in)
	})
}

// pause leaves the rest to a later look. err may be nil.
func (m *Mover) pause(in *cache.Inode, err error) {
	f := m.files[in.Ino()]
	f.working = false
	if err != nil {
		f.retryAt = m.Env.Now + retryNs
		m.Env.Damaged(damageKey(in.Ino()), err, func() { f.retryAt = 0 })
	}
	m.Cache.Unpin(in)
}

func damageKey(ino wire.Ino) damage.Key {
	return damage.Key{Ino: ino, Part: damage.Object, Name: "other pool"}
}

func (m *Mover) finish(in *cache.Inode) {
	if !m.Env.Active() { // the next holder of the rank repeats the removal
		m.pause(in, nil)
		return
	}
	in.Rec.EndMove()
	m.submit(in)
	m.forget(in.Ino())
	m.Cache.Unpin(in)
	m.Strays.Consider(in)
}
