package issuer

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A small file's data may be in its inode. It gets there with its creator's first flush, and never
// changes there: before anybody may write, the rank moves it to the file's first object.
// docs/internals/data.md has the rules I1 to I4.

// maxMoves limits the object writes in flight for that. Further files wait in order.
const maxMoves = 64

// inlineMoves are the files whose data is on its way to an object, or will be next.
type inlineMoves struct {
	waiters map[*cache.Inode][]func() // has a key for each
	queue   []*cache.Inode
}

const readCaps = caps.FileRd | caps.FileCache

func readsInline(s *sessions.Session) bool { return s != nil && s.Features&wire.ClientInline != 0 }

// inlineForbids returns the part of allowed that nobody may have on an inline file (I2).
func inlineForbids(in *cache.Inode, allowed caps.Bits) caps.Bits {
	switch {
	case in.Rec.Inline() == nil:
		return 0
	case !allowed.Has(caps.FileCache):
		return writeCaps | caps.FileRd
	}
	return writeCaps
}

// inlineDenies returns what a client may not have on an inline file, whatever the locks allow.
func (c *Caps) inlineDenies(in *cache.Inode, client uint64) caps.Bits {
	switch {
	case in.Rec.Inline() == nil:
		return 0
	case !readsInline(c.Sessions.Get(client)):
		return writeCaps | readCaps
	}
	return writeCaps
}

// storeInline takes the data of a flush. Its client has written no object, and gives up Fw.
func (c *Caps) storeInline(in *cache.Inode, data []byte) {
	in.Rec.SetInline(data)
	in.Rec.Ranges, in.Rec.Reach = nil, 0
	for _, rec := range in.Caps.All() {
		rec.MaxSize = 0
	}
	c.Refresh(in)
}

// moveIfWanted starts the move if a client wants what it cannot have of an inline file.
func (c *Caps) moveIfWanted(in *cache.Inode) {
	if in.Rec.Inline() == nil || !c.Env.Active() || c.Subtrees.FrozenBy(in) != nil {
		return
	}
	if slices.ContainsFunc(in.Caps.All(), func(rec *caps.Record) bool {
		return !rec.Stale && rec.Wanted&c.inlineDenies(in, rec.Client)&(caps.FileWr|caps.FileRd) != 0
	}) {
		c.MoveInline(in, nil)
	}
}

// Moving reports whether the inline data of in is being moved.
func (c *Caps) Moving(in *cache.Inode) bool {
	_, moving := c.moves.waiters[in]
	return moving
}

// MoveInline moves inline data to an object, and then calls done, which may be nil.
func (c *Caps) MoveInline(in *cache.Inode, done func()) {
	m := &c.moves
	if !c.Moving(in) {
		in.Pin()
		if m.waiters == nil {
			m.waiters = map[*cache.Inode][]func(){}
		}
		m.waiters[in] = nil
		if len(m.waiters)-len(m.queue) > maxMoves {
			m.queue = append(m.queue, in)
		} else {
			c.startMove(in)
		}
	}
	if done != nil {
		m.waiters[in] = append(m.waiters[in], done)
	}
}

// startMove journals Reach first, so that a purge or truncation after a crash removes the object (I3).
func (c *Caps) startMove(in *cache.Inode) {
	data := in.Rec.Inline()
	in.Rec.Reach = uint64(len(data))
	obj := wire.DataObject(in.Rec.Layout().Pool, in.Ino(), 0)
	ops := []wire.ObjOp{{Kind: wire.ObjWriteFull, Len: uint64(len(data)), DataLen: uint32(len(data)), Data: data}}
	if _, unconfirmed := c.Env.AwaitedOSD(); unconfirmed { // the file may have grown out of this inode long ago
		ops = slices.Insert(ops, 0, wire.ObjOp{Kind: wire.ObjCreate, Excl: true})
	}
	c.Store.Do(c.Updates.SubmitInode(in), obj, ops, func(e uint32, _ []wire.ObjResult) {
		key := damage.Key{Ino: in.Ino(), Part: damage.Data}
		if e != 0 {
			c.Env.Damaged(key, fmt.Errorf("write %v for the inline data of %v: errno %d", obj, in, e), func() { c.startMove(in) })
			return
		}
		c.Env.Damage.Clear(key)
		in.Rec.SetInline(nil)
		c.Updates.SubmitInode(in)
		c.endMove(in)
	})
}

func (c *Caps) endMove(in *cache.Inode) {
	m := &c.moves
	waiters := m.waiters[in]
	delete(m.waiters, in)
	c.Refresh(in)
	c.Cache.Unpin(in)
	c.Host.Released(in)
	for _, done := range waiters {
		done()
	}
	if len(m.queue) > 0 {
		next := m.queue[0]
		m.queue = m.queue[1:]
		c.startMove(next)
	}
}

// showInline adds the data to a message whose cap allows it to be read.
func showInline(in *cache.Inode, st *wire.InodeStat) {
	if st.Cap != nil && st.Cap.Pending.Has(readCaps) {
		st.InlineData = in.Rec.Inline()
	}
}
