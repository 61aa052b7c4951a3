// Package ownrecords lists the directories at the root of the file system in which Capstan keeps its own
// records, and has the rule for them:
//
//   - A record belongs to root. Whoever may write to the root directory can take one of these names first,
//     so nothing reads or writes records without Check.
//   - A command that works on users' files leaves the records alone (IsTree, IsVolumeRecord), and refuses
//     to begin among them (Holding). What a user has put under such a name is an ordinary file.
package ownrecords

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

// The directories.
const (
	CSI    = ".csi"    // attachments and claims of Kubernetes volumes, and the seal
	S3     = ".s3"     // buckets, access keys and uploads
	Purges = ".purges" // the outcomes of scheduled purges and migrations
	// Volumes has an entry for each volume. Unlike the entries, what lies below them belongs to users.
	Volumes = "volumes"
)

// Claims is the directory in CSI that has the claim of each volume, under the volume's name.
const Claims = "claims"

// rightsOfOthers are the bits of a mode that must be clear in a tree, since the trees hold secrets.
const rightsOfOthers = 0o077

// Errors that callers act on.
var (
	// ErrUntrusted means that somebody other than root could have written a record, or read a secret.
	ErrUntrusted = errors.New("it must belong to root")
	// ErrReserved refuses a path that leads to records.
	ErrReserved = errors.New("it holds Capstan's own records")
)

// Trees lists the directories that hold nothing but records.
func Trees() []string { return []string{CSI, S3, Purges} }

// Holding returns the directory of the list that a path from the root names or leads into, or "".
func Holding(fromRoot string) string {
	first, _, _ := strings.Cut(path.Clean("/" + fromRoot)[1:], "/")
	if first == Volumes || slices.Contains(Trees(), first) {
		return first
	}
	return ""
}

// InTree reports whether a path from the root names a tree, or leads into one.
func InTree(fromRoot string) bool { return slices.Contains(Trees(), Holding(fromRoot)) }

// MayBeInTree is InTree, but also true for a path that may lead into the tree of a gateway whose key has a path,
// or into a tree in a snapshot of the root.
func MayBeInTree(fromRoot string) bool {
	names := strings.Split(path.Clean("/" + fromRoot)[1:], "/")
	inSnapshot := len(names) > 2 && names[0] == ".snap" && InTree(names[2])
	return InTree(fromRoot) || inSnapshot || slices.Contains(names, S3)
}

// Check returns ErrUntrusted unless an inode may be used for records. fromRoot is Volumes, or lies in a
// tree. Root may open Volumes to others, because the monitors' keys vouch for the records there.
func Check(fromRoot string, f perm.File, fileType uint32) error {
	shown := path.Clean("/" + fromRoot)
	switch {
	case f.UID != 0:
		return fmt.Errorf("%q belongs to uid %d, and %w: move it away, since that user may have forged what it holds",
			shown, f.UID, ErrUntrusted)
	case f.Mode&syscall.S_IFMT != fileType:
		return fmt.Errorf("%q is of another file type than Capstan's own, and %w: move it away", shown, ErrUntrusted)
	case InTree(fromRoot) && fileType != syscall.S_IFLNK && f.Mode&rightsOfOthers != 0:
		return fmt.Errorf("%q has mode %04o, and %w, with no rights for others: check what it holds, and run `chmod go=` on it",
			shown, f.Mode&^syscall.S_IFMT, ErrUntrusted)
	}
	return nil
}

// IsTree reports whether an entry is a tree of records. inRoot says that its directory is the root of the
// file system. An S3 gateway keeps its tree at the path of its key, which may be any directory.
func IsTree(inRoot bool, name string, f perm.File) bool {
	if f.UID != 0 || f.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return false
	}
	if inRoot {
		return slices.Contains(Trees(), name)
	}
	return name == S3 && f.Mode&rightsOfOthers == 0
}

// IsVolumeRecord reports whether an entry of Volumes can be the record of an adopted volume.
func IsVolumeRecord(f perm.File) bool { return f.UID == 0 && f.Mode&syscall.S_IFMT == syscall.S_IFLNK }
