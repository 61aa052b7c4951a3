package mds

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// inoJournal implements inonum.Journal.
type inoJournal struct{ *Rank }

func (r inoJournal) Reserve(end wire.Ino, durable func()) journal.Pos {
	e := r.updates.Begin()
	e.InoEnd = end
	pos := r.updates.Submit(e)
	r.log.WhenDurable(pos, durable)
	return pos
}

// allocIno is a number nobody ever had, or the one that a resent create was given.
func (r *Rank) allocIno(q *request.Request) (wire.Ino, errno.Code) {
	t := &r.inos
	if g := q.GivenIno; q.Replayed && t.Burned(g) && r.mayReuse(g) {
		return g, ok
	}
	reserved := t.Refill()
	if t.Available() > 0 {
		return t.Take(), ok
	}
	if t.Exhausted() {
		return 0, eNOSPC
	}
	r.log.WhenDurable(reserved, q.Waker())
	return 0, q.ParkLocked("inode numbers are being journaled")
}

// mayReuse reports whether a resent create may have its number back. A reconnecting client may
// have named it as a directory already; what that left behind goes.
func (r *Rank) mayReuse(ino wire.Ino) bool {
	in := r.cache.Inode(ino)
	if in == nil {
		return true
	}
	if !in.IsStub() || in.Primary() != nil || in.Pins() != 0 || in.Dir() != nil && (in.Dir().Dirty() || in.Dir().Len() > 0) {
		return false
	}
	r.cache.Forget(in)
	return true
}
