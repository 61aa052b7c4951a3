package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/chain"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// inode is one cached inode. rec is what the journal and the dirfrag objects hold of it; for
// a directory its contents' part (entries, mtime) is the header of its dir.
type inode struct {
	rec  record.Inode
	rank *Rank
	home *dentry // the dentry that embeds it; nil only for the base directory and a stub
	dir  *dir    // of a directory, once something asked for its contents

	locks  [numInodeLocks]locker.Lock
	ledger caps.Ledger
	file   *fileState // what only inodes in use have

	rest     stamp.Object // of everything but a directory's contents
	contents stamp.Object // of a directory's contents: ifile

	chain.Links[inode] // of what may be trimmed

	pins    int32 // requests, purges and object operations that need it in memory
	extra   int32 // bytes of what hangs on it, as they were accounted last (memory.go)
	stub    bool  // after replay: a directory known by its contents only, its home not read yet
	dead    bool  // dropped from the cache: a stale pointer is a bug
	purging bool
	moving  bool // it is being given to another rank (export.go)
	easing  bool // … soon (precopy.go)
	listed  bool
	owes    bool // in Rank.nest: the directory above may not count what it is now
}

// Places in inode.locks, in lock order. ipolicy is only there while other ranks know the directory (publish.go). There are no
// snapshots for isnap; what inest and idft would guard changes inside a step, and other ranks are asked for theirs (gather.go, copies.go).
const (
	lockFile = iota
	lockAuth
	lockLink
	lockXattr
	lockFlock
	numInodeLocks
)

var inodeLockTypes = [numInodeLocks]locker.Type{locker.IFile, locker.IAuth, locker.ILink, locker.IXattr, locker.IFlock}

func (in *inode) ino() wire.Ino { return in.rec.Ino }
func (in *inode) isDir() bool   { return in.rec.Mode&record.ModeType == record.ModeDir }
func (in *inode) isReg() bool   { return in.rec.Mode&record.ModeType == record.ModeReg }
func (in *inode) isLink() bool  { return in.rec.Mode&record.ModeType == record.ModeLink }

func (in *inode) String() string { return fmt.Sprintf("ino %v", in.rec.Ino) }

// parent is the directory that the inode is at home in.
func (in *inode) parent() *inode {
	if in.home == nil {
		return nil
	}
	return in.home.up()
}

// holder is the directory whose object has the inode's home: a fragment, when the parent is divided.
func (in *inode) holder() *inode {
	if in.home == nil {
		return nil
	}
	return in.home.dir.in
}

// isFrag reports whether the inode is a fragment of a directory (frag.go).
func (in *inode) isFrag() bool {
	return in.home != nil && in.home.isFrag() || in.dir != nil && in.dir.of != nil
}

// isStray reports whether the inode has no name left.
func (in *inode) isStray() bool { return in.rec.Nlink == 0 }
