package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// RENAME_WHITEOUT leaves a character device 0:0 at the old name, in the journal entry of the
// rename. The rank that has the old name runs or coordinates every rename, so no other takes part.

// whiteoutIno allocates the whiteout's number; 0: the request wants none.
func (r *Rank) whiteoutIno(q *request.Request) (wire.Ino, errno.Code) {
	switch {
	case q.Op != wire.OpRename || q.RenameFlags&wire.RenameWhiteout == 0:
		return 0, ok
	case r.full():
		return 0, eNOSPC
	}
	return r.allocIno(q)
}

// leaveWhiteout binds the whiteout ino, if any, to dn, which the rename has just vacated.
func (r *Rank) leaveWhiteout(ent *entry, q *request.Request, dn *cache.Dentry, ino wire.Ino) {
	if ino == 0 {
		return
	}
	rec := record.Inode{Ino: ino, Mode: record.ModeChar, UID: q.UID, GID: q.GID, Nlink: 1,
		Atime: r.env.Wall, Mtime: r.env.Wall, Ctime: r.env.Wall, Btime: r.env.Wall, Change: 1}
	if dir := &dn.Parent().Rec; dir.Mode&record.ModeSGID != 0 {
		rec.GID = dir.GID
	}
	r.cache.Bind(dn, record.Primary, r.cache.Add(rec))
	r.stats.Count(dn, +1)
	ent.AddDentry(dn)
}
