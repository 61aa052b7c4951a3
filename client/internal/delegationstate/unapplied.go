package delegationstate

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// maxUnapplied bounds the threads of one directory. The oldest change is forgotten first.
const maxUnapplied = 64

// A Change is an asynchronous one that the kernel has asked for.
type Change struct {
	Thread  uint32
	Request uint64      // the kernel's
	Timed   bool        // the kernel trusts one of its names
	Inodes  [3]wire.Ino // whose attributes it changes, besides the directory's; some may be 0
}

// Unapplied has each thread's last change in a directory. Its earlier ones are applied by now.
type Unapplied struct{ changes []Change }

// Add records a change.
func (u *Unapplied) Add(c Change) {
	u.changes = slices.DeleteFunc(u.changes, func(old Change) bool { return old.Thread == c.Thread })
	if len(u.changes) == maxUnapplied {
		u.changes = slices.Delete(u.changes, 0, 1)
	}
	u.changes = append(u.changes, c)
}

// Any reports whether there is a change.
func (u *Unapplied) Any() bool { return len(u.changes) > 0 }

// Take returns the changes, and forgets them.
func (u *Unapplied) Take() []Change {
	changes := u.changes
	u.changes = nil
	return changes
}
