package namespace

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// LockContents names the lock that Rewritten needs. It makes writers flush, and then wait.
func LockContents(q *request.Request, in *cache.Inode, expected *wire.Contents) {
	if expected != nil && in != nil && in.IsReg() {
		q.Locks.NeedsData = true
		q.Locks.Rd(&in.Lock[cache.LockFile])
	}
}

// Rewritten reports whether a file that is to lose a name has other contents than its client saw.
func Rewritten(in *cache.Inode, expected *wire.Contents) bool {
	if expected == nil || in == nil {
		return false
	}
	return *expected != wire.Contents{Size: in.Rec.Size, Mtime: in.Rec.Mtime, TimeSeq: in.Rec.TimeSeq}
}
