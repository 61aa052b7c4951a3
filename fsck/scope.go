package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Scope limits a check to the subtree of a directory other than the root. Such a model cannot be
// repaired.
type Scope struct {
	Path   string // absolute and clean
	Top    wire.Ino
	Parent wire.Ino // the directory or fragment that has the dentry of Top
	Name   string
	// Covers reports whether a directory was read, or the record of a hard-linked file looked for.
	// That may include what has left the subtree since.
	Covers func(wire.Ino) bool
}

// Unchecked lists what the check of a subtree cannot find.
var Unchecked = []string{
	"data objects",
	"hard links outside the subtree",
	"files and directories that have lost their names",
	"index entries without an inode",
	"stray directories and subtree tables",
}

func (m *Model) covers(ino wire.Ino) bool { return m.p.Scope == nil || m.p.Scope.Covers(ino) }

// covered returns the back-pointers whose directories were read.
func (m *Model) covered(backs []mds.BackPointer) []mds.BackPointer {
	if m.p.Scope == nil {
		return backs
	}
	return slices.DeleteFunc(slices.Clone(backs), func(b mds.BackPointer) bool { return !m.covers(b.Dir) })
}

// outOfScope reports whether a finding may be due to what was not read. Only what is in the subtree
// has a path.
func outOfScope(f Finding) bool {
	return f.Code == SubtreeTable || f.Path == "" && f.Code != InodeTwice && f.Code != ObjectUnknown
}
