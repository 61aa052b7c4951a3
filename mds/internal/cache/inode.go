package cache

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// Indexes of Inode.Lock, in lock order. Package replica keeps ipolicy, inest and idft, and package
// cut keeps isnap.
const (
	LockFile = iota
	LockAuth
	LockLink
	LockXattr
	LockFlock
	numInodeLocks
)

var inodeLockTypes = [numInodeLocks]locker.Type{locker.IFile, locker.IAuth, locker.ILink, locker.IXattr, locker.IFlock}

// Inode is a cached inode.
type Inode struct {
	Rec           record.Inode
	Lock          [numInodeLocks]locker.Lock
	Caps          caps.Ledger // Cache.AddCap and RemoveCap change its members
	Stamp         stamp.Object
	ContentsStamp stamp.Object // of a directory's entries, which Stamp does not cover

	cache              *Cache
	primary            *Dentry
	dir                *Dir
	file               *File
	chain.Links[Inode] // in the LRU
	pins               int32
	extra              int32
	stub, dropped      bool
	writable           bool // it is in Cache.writable

	Purging    bool
	Freezing   bool // the subtree will soon be frozen
	Frozen     bool // the subtree is being exported
	Published  bool // read replicas serve it; issuer.Publication sets this
	RstatDirty bool // the parent may count outdated statistics
}

// File is the state that only inodes in use have.
type File struct {
	RangePos   journal.Pos // of the entry with the latest write range; 0: the create, which may reply early
	Appends    AppendRun
	LonerAt    int64 // when time alone changes the ideal loner; 0: never
	NextHoldAt int64 // no stat holds its attributes before then
	Probing    bool  // the size is being recovered (R1)
	ProbeAgain bool  // another writer was fenced meanwhile
	Locks      *filelock.Table
	LockIndex  int // in the rank's list of files with locks

	opens   *openQueue // nil unless an open waits
	remotes []*Dentry  // the cached remote dentries that point to the inode
}

// AppendRun is the latest run of journal entries of a file that only flush appends.
type AppendRun struct {
	Before journal.Pos // the file's stamp before the first
	Last   journal.Pos // of the last; the run has ended if the stamp is another
}

func (in *Inode) Ino() wire.Ino  { return in.Rec.Ino }
func (in *Inode) IsDir() bool    { return in.Rec.Mode&record.ModeType == record.ModeDir }
func (in *Inode) IsReg() bool    { return in.Rec.Mode&record.ModeType == record.ModeReg }
func (in *Inode) IsLink() bool   { return in.Rec.Mode&record.ModeType == record.ModeLink }
func (in *Inode) String() string { return fmt.Sprintf("ino %v", in.Rec.Ino) }

// Primary returns the primary dentry; nil for the base directory and for stubs.
func (in *Inode) Primary() *Dentry { return in.primary }

// Dir returns a directory's contents; nil before Cache.DirOf.
func (in *Inode) Dir() *Dir { return in.dir }

// File returns nil before EnsureFile.
func (in *Inode) File() *File { return in.file }

// IsStub reports whether only the directory's contents are known.
func (in *Inode) IsStub() bool { return in.stub }

// Dropped reports whether the inode has left the cache.
func (in *Inode) Dropped() bool { return in.dropped }

// Pins counts the pins.
func (in *Inode) Pins() int32 { return in.pins }

// Pin keeps the inode cached until Cache.Unpin.
func (in *Inode) Pin() { in.pins++ }

// Parent returns the directory that has the primary dentry, or nil.
func (in *Inode) Parent() *Inode {
	if in.primary == nil {
		return nil
	}
	return in.primary.Parent()
}

// Container is like Parent, but returns the fragment if that directory has fragments.
func (in *Inode) Container() *Inode {
	if in.primary == nil {
		return nil
	}
	return in.primary.dir.in
}

// IsFrag reports whether the inode is a fragment of a directory.
func (in *Inode) IsFrag() bool {
	return in.primary != nil && in.primary.IsFrag() || in.dir != nil && in.dir.of != nil
}

// IsStray reports whether the inode has no link left.
func (in *Inode) IsStray() bool { return in.Rec.Nlink == 0 }

// IsSystem reports whether the inode is a base, stray or links directory.
func (in *Inode) IsSystem() bool { return in.Rec.Ino != wire.RootIno && in.Rec.Ino < wire.FirstFreeIno }

// InLinksDir reports whether the inode is a file in a links directory.
func (in *Inode) InLinksDir() bool {
	return !in.IsDir() && in.primary != nil && in.primary.dir.in.Ino().IsLinksDir()
}

// Held reports whether a client has a cap or a file lock on the inode.
func (in *Inode) Held() bool {
	return in.Caps.Len() > 0 || in.file != nil && in.file.Locks != nil && !in.file.Locks.Empty()
}

// Busy reports whether a truncation, a size probe or an open is in progress.
func (in *Inode) Busy() bool {
	return in.Rec.CutFrom != 0 || in.file != nil && (in.file.Probing || in.HasOpens())
}

// Attr returns the latest attributes. The caller decides which a client may trust.
func (in *Inode) Attr() wire.Attr {
	v := &in.Rec
	a := v.Attr()
	if !in.IsDir() || in.dir == nil {
		return a
	}
	h := &in.dir.Header
	a.Size = h.Entries
	a.Mtime = h.Mtime
	a.Ctime = wire.MaxTime(v.Ctime, h.Ctime)
	a.Change += h.Change
	if v.Nlink != 0 {
		a.Nlink = 2 + uint32(h.Subdirs)
	}
	return a
}

// EnsureFile returns the inode's File, which it creates if needed.
func (in *Inode) EnsureFile() *File {
	if in.file == nil {
		in.file = &File{}
		in.cache.account(in)
	}
	return in.file
}

func (in *Inode) remotes() []*Dentry {
	if in.file == nil {
		return nil
	}
	return in.file.remotes
}

func (in *Inode) addRemote(dn *Dentry) {
	fs := in.EnsureFile()
	dn.slot = uint16(len(fs.remotes))
	fs.remotes = append(fs.remotes, dn)
}

func (in *Inode) dropRemote(dn *Dentry) {
	list, i := in.remotes(), int(dn.slot)
	if i >= len(list) || list[i] != dn {
		if i = slices.Index(list, dn); i < 0 {
			return
		}
	}
	last := len(list) - 1
	list[last].slot = uint16(i)
	list[i], list[last] = list[last], nil
	in.file.remotes = list[:last]
}
