package namespace

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Reserve is the rank's inonum.Journal.
func (t *Tree) Reserve(end wire.Ino, durable func()) journal.Pos {
	ent := t.Updates.Begin()
	ent.InoEnd = end
	pos := t.Updates.Submit(ent)
	t.Log.WhenDurable(pos, durable)
	return pos
}

// AllocIno returns a number that was never used, or that of an asynchronous, replayed or reclaimed create.
func (t *Tree) AllocIno(q *request.Request) (wire.Ino, errno.Code) {
	if q.Async() || q.Replayed && t.Inos.Burned(q.GivenIno) && t.reclaim(q.GivenIno) {
		return q.GivenIno, errno.OK
	}
	if q.Reclaims() && q.Op != wire.OpRename { // a whiteout may have any number
		if !t.reclaim(q.GivenIno) {
			return 0, errno.ESTALE
		}
		return q.ReclaimIno()
	}
	reserved := t.Inos.Refill()
	switch {
	case t.Inos.Available() > 0:
		return t.Inos.Take(), errno.OK
	case t.Inos.Exhausted():
		return 0, errno.ENOSPC
	}
	t.Log.WhenDurable(reserved, q.Waker())
	return 0, q.ParkLocked(request.WaitNumbers)
}

// reclaim reports whether ino is unused. It drops the empty stub that is left if a reconnecting
// client has named it as a directory.
func (t *Tree) reclaim(ino wire.Ino) bool {
	in := t.Cache.Inode(ino)
	if in == nil {
		return true
	}
	if d := in.Dir(); !in.IsStub() || in.Primary() != nil || in.Pins() != 0 ||
		d != nil && (d.Dirty() || d.Len() > 0) {
		return false
	}
	t.Cache.Forget(in)
	return true
}

// InitRecord fills in the owner, times and link count of an inode that q creates in dir.
func (t *Tree) InitRecord(rec *record.Inode, q *request.Request, dir *cache.Inode) {
	now := t.Env.Wall
	rec.UID, rec.GID, rec.Nlink, rec.Change = q.UID, q.GID, 1, 1
	rec.Atime, rec.Mtime, rec.Ctime, rec.Btime = now, now, now, now
	if dir.Rec.Mode&record.ModeSGID != 0 {
		rec.GID = dir.Rec.GID
	}
}

// AllocWhiteout allocates the inode number that RENAME_WHITEOUT needs; 0 for other requests.
func (t *Tree) AllocWhiteout(q *request.Request) (wire.Ino, errno.Code) {
	switch {
	case q.Op != wire.OpRename || q.RenameFlags&wire.RenameWhiteout == 0:
		return 0, errno.OK
	case t.Full() && !q.Acknowledged():
		return 0, errno.ENOSPC
	}
	return t.AllocIno(q)
}

// Whiteout leaves a character device 0:0 at the old name of a rename, unless ino is 0. The rank of
// that name runs or coordinates every rename, so no other takes part.
func (t *Tree) Whiteout(ent *update.Entry, q *request.Request, dn *cache.Dentry, ino wire.Ino) {
	if ino != 0 {
		rec := record.Inode{Ino: ino, Mode: record.ModeChar}
		t.InitRecord(&rec, q, dn.Parent())
		t.Bind(ent, dn, record.Primary, t.Cache.Add(rec))
		ent.NoteName(wire.ChangeCreated, dn)
	}
}
