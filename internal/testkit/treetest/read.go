package treetest

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Aspect selects what Read records, besides names, modes, device numbers, targets and file sizes.
type Aspect uint

// The aspects.
const (
	Owner     Aspect = 1 << iota
	HardLinks        // which names share an inode
	LinkCount        // of all but directories
	DirLinkCount
	Contents
	SparseContents // in place of Contents, for huge files: it reads no hole, and moves no atime
	Xattrs         // those of users, and ACLs
	PrivilegedXattrs
	Mtime
	Atime    // of regular files only: the walk reads the others
	Identity // the inode number, the ctime, and a directory's size
	Space    // of regular files

	AllXattrs = Xattrs | PrivilegedXattrs
)

func (a Aspect) has(one Aspect) bool { return a&one != 0 }

// Tree maps relative paths to entries. Its root is ".".
type Tree map[string]Entry

// Entry is what one name shows. The fields of aspects that were not selected are zero.
type Entry struct {
	Mode, UID, GID      uint32
	Ino, Nlink, Rdev    uint64
	Size, Allocated     int64 // in bytes
	DataBytes           int64 // those that are not zero, with SparseContents
	Atime, Mtime, Ctime unix.Timespec
	FirstName           string // the same for all hard links
	Contents            string // a digest, or the target of a symlink
	Xattrs              string
}

// Read records the tree at root. It follows no symlink.
func Read(t testing.TB, root string, aspects Aspect) Tree {
	t.Helper()
	r := reader{aspects: aspects, firstNames: map[uint64]string{}}
	tree := Tree{}
	Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		if _, twice := tree[name]; twice {
			return fmt.Errorf("%s is listed twice", path)
		}
		if tree[name], err = r.entry(path, name); err != nil {
			return fmt.Errorf("read %s: %w", path, err)
		}
		return nil
	}))
	return tree
}

type reader struct {
	aspects    Aspect
	firstNames map[uint64]string // by inode number
}

func (r reader) entry(path, name string) (e Entry, err error) {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return e, err
	}
	e = r.aspects.ofStat(&st)
	if r.aspects.has(HardLinks) {
		e.FirstName = cmp.Or(r.firstNames[st.Ino], name)
		r.firstNames[st.Ino] = e.FirstName
	}
	if r.aspects.has(AllXattrs) {
		if e.Xattrs, err = ReadXattrs(path, r.aspects); err != nil {
			return e, err
		}
	}
	switch kind := st.Mode & unix.S_IFMT; {
	case kind == unix.S_IFLNK:
		e.Contents, err = os.Readlink(path)
	case kind == unix.S_IFREG && r.aspects.has(SparseContents):
		e.Contents, e.DataBytes, err = ReadSparse(path, unix.O_NOATIME)
	case kind == unix.S_IFREG && r.aspects.has(Contents):
		e.Contents, err = readWhole(path)
	}
	return e, err
}

func (a Aspect) ofStat(st *unix.Stat_t) Entry {
	isDir, isFile := st.Mode&unix.S_IFMT == unix.S_IFDIR, st.Mode&unix.S_IFMT == unix.S_IFREG
	e := Entry{Mode: st.Mode, Rdev: st.Rdev}
	if !isDir || a.has(Identity) {
		e.Size = st.Size
	}
	if a.has(Owner) {
		e.UID, e.GID = st.Uid, st.Gid
	}
	if isDir && a.has(DirLinkCount) || !isDir && a.has(LinkCount) {
		e.Nlink = uint64(st.Nlink)
	}
	if a.has(Mtime) {
		e.Mtime = st.Mtim
	}
	if isFile && a.has(Atime) {
		e.Atime = st.Atim
	}
	if a.has(Identity) {
		e.Ino = st.Ino
		e.Ctime = st.Ctim
	}
	if isFile && a.has(Space) {
		e.Allocated = st.Blocks * 512
	}
	return e
}
