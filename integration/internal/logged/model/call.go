// Package model judges what programs have logged against what the file system has after a fault.
// It is pure: the log and the outcome go in, and findings come out.
//
// Each name and each byte of a file has a history of changes. A read shows the result of one of
// them, so all later changes are missing. The rules say which changes may be missing:
//
//   - A change that a sync has vouched for may not be missing.
//   - Any other change that succeeded may be missing only if it is listed as lost.
//   - A read that no change explains is wrong, whatever is listed.
//   - A synced file that was copied must have its original or its copy left.
//
// A call that failed may have taken effect in whole, in part or not at all.
//
// Start at Judge in judge.go. history.go decides what each sync vouches for.
package model

import "fmt"

// Op is a kind of call.
type Op string

// The kinds of call.
const (
	Create   Op = "create" // of a name that was never used
	Write    Op = "write"
	Truncate Op = "truncate" // to no bytes
	Rename   Op = "rename"
	Unlink   Op = "unlink"
	Close    Op = "close" // of a handle that was open for writing
	Read     Op = "read"  // of the whole file

	Fsync    Op = "fsync"            // vouches for a file's creation and contents
	FsyncDir Op = "fsync directory"  // vouches for the names in a directory
	SyncUser Op = "sync for a user"  // vouches for all changes of the caller's user
	SyncAll  Op = "sync for a mount" // vouches for all changes
)

// Call is one line of a program's log.
type Call struct {
	Op      Op
	User    int
	Path    string
	To      string // the new name in a Rename
	CopyOf  string // the original, if a Create begins a copy or a compressed form
	Offset  int    // of a Write
	Data    []byte // what was written or read
	Missing bool   // a Read found no such name
	Err     error  // nil if the call succeeded
}

// String describes the call without its data.
func (c Call) String() string {
	text := fmt.Sprintf("user %d: %s %s", c.User, c.Op, c.Path)
	switch {
	case c.Op == Rename:
		text += " to " + c.To
	case c.CopyOf != "":
		text += " as a copy of " + c.CopyOf
	case c.Missing:
		text += ": no such file"
	case c.Op == Write || c.Op == Read:
		text += fmt.Sprintf(", %d bytes at %d", len(c.Data), c.Offset)
	}
	if c.Err != nil {
		text += fmt.Sprintf(": FAILED: %v", c.Err)
	}
	return text
}
