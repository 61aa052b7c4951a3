// Package replay raises the inotify events of other hosts' changes. One thread repeats each change as a system
// call, and its requests go to a file system that only pretends to apply them.
//
//	inotify.Follower ─▶ replay.go ── system calls ─▶ kernel ── requests ─▶ pretend.go
//	                        │
//	                   standing.go: would the call drop a dentry that programs need?
//
// The facts W1 to W7 and the rules IN1 to IN7 are in docs/internals/kernel.md.
package replay

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/wire"
)

// Place is a name in a directory, which is given by its node id.
type Place struct {
	Dir  uint64
	Name string
}

// Mount is what a Replayer needs of the mount that it runs in.
type Mount interface {
	Names
	Cache
	Kernel
}

// Names is the mount's record of what it has shown the kernel.
type Names interface {
	// Top is the node id of the root.
	Top() uint64
	Ino(node uint64) wire.Ino
	// ShownIno is the st_ino of an inode.
	ShownIno(wire.Ino) uint64
	// Path names a node for people.
	Path(node uint64) string
	// PathInMountTable is a directory's path as mountinfo would have it.
	PathInMountTable(dir uint64) (path string, known bool)
	// FileAt and DirAt return what the kernel has under a name, or 0.
	FileAt(Place) uint64
	DirAt(Place) uint64
	// KnowsAllNames is false for a file with very many, and after a takeover.
	KnowsAllNames(file wire.Ino) bool
	HasDir(wire.Ino) bool
	// Alive reports whether the kernel has a directory, and does not take it for removed.
	Alive(dir uint64) bool

	NoteDropped(Place)
	NoteRemoved(dir uint64)
	// NoteFound says that the calling thread has found a directory at its new place.
	NoteFound(dir uint64)
}

// Cache answers for the client. Only Resolve may wait for a rank.
type Cache interface {
	// Resolve returns the inode that a name has now, or 0.
	Resolve(Place) (wire.Ino, error)
	IsOpen(wire.Ino) bool
	// Show fills in an inode that the kernel has, without a timeout. It is false for any other.
	Show(at Place, node uint64, isDir bool, out *fuse.EntryOut) bool
	Attr(node uint64, out *fuse.AttrOut) fuse.Status
	ACL(node uint64, name string, dest []byte) (uint32, fuse.Status)
}

// Kernel reaches the kernel's side of the mount.
type Kernel interface {
	// OpenRoot returns an O_PATH descriptor.
	OpenRoot() (fd int, readOnly bool, _ error)
	Has(node uint64) bool
	DropName(Place) error
	ExpireName(Place)
	ExpireAttrs(node uint64)
}
