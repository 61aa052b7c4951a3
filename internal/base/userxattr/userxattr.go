// Package userxattr defines the virtual xattrs that serve the commands of users without a key. They go through
// the mount, which knows the caller, and so also work in a container.
package userxattr

import "time"

// The names. docs/reference/vxattrs.md describes them.
const (
	// Sync, of any inode, reads as "1" once all earlier changes through the mount are durable. It fails if
	// the reader has lost changes.
	Sync = "ceph.mount.sync"
	// Flush is Sync that does not fail for losses.
	Flush = "ceph.mount.flush"
	// Lost, of a directory, is the JSON of what the mount has lost of the caller's changes below it.
	Lost = "ceph.mount.lost"
	// Accept, of any live inode, ends the errors that the reading program gets after it has lost changes. It
	// reads as 1.
	Accept = "ceph.mount.accept"
	// AcceptAll is Accept for all programs of the reading user, or for an administrator those of all users.
	AcceptAll = "ceph.mount.accept_all"
	// Pools, of any inode, is a JSON list of the names of the cluster's data pools.
	Pools = "ceph.mount.pools"
	// Limits, of any live inode, is a JSON list of Limit.
	Limits = "ceph.quota.effective"
	// HasUser, of a directory and followed by a uid, reads as 0 if that user has nothing there, and else as 1.
	// It is absent unless the directory is counted by owner.
	HasUser = "ceph.dir.ruser."
	// LiveLinks, of an inode in a snapshot, is its link count in the live tree, or 0 if it was deleted.
	LiveLinks = "ceph.snap.live_links"
	// SnapshotsAbove, of a directory, is followed by ANCESTOR.AFTER: the inode number of an ancestor, and the
	// id after which the list of its snapshots begins. Each item is "ID SECONDS.NANOSECONDS NAME" and a NUL.
	SnapshotsAbove = "ceph.snap.above."
)

// UsersBelow is what a mount asks a rank for HasUser. It lacks the prefix of virtual xattrs, so that no older
// mount passes a user's request for the whole list on.
const UsersBelow = "users-below"

// The kinds of limits.
const (
	OfDirectory = "directory"
	OfUser      = "user"
	OfGroup     = "group"
)

// Limit is a quota that the caller's writes count against.
type Limit struct {
	Kind  string `json:"kind"`
	ID    uint64 `json:"id,omitempty"` // of the user or group
	Path  string `json:"path"`         // where it was set, within the file system; "" beyond the reach of the key
	Bytes Amount `json:"bytes"`
	Files Amount `json:"files"`
}

// Amount is the bytes or the files of a quota. A limit of 0 is none.
type Amount struct {
	Used      uint64    `json:"used"`
	Limit     uint64    `json:"limit"`
	Soft      uint64    `json:"soft"`
	GraceEnds time.Time `json:"grace_ends,omitzero"`
}

// AmountOf takes the Unix time at which the soft limit was exceeded, or 0.
func AmountOf(used, hard, soft, overSince, graceSec uint64) Amount {
	a := Amount{Used: used, Limit: hard, Soft: soft}
	if soft != 0 && used > soft && overSince != 0 {
		a.GraceEnds = time.Unix(int64(overSince+graceSec), 0)
	}
	return a
}

// Enforced returns the usage beyond which writes fail at some time, or 0.
func (a Amount) Enforced(now time.Time) uint64 {
	if !a.GraceEnds.IsZero() && !now.Before(a.GraceEnds) {
		return a.Soft
	}
	return a.Limit
}

// SnapVersion has two numbers for a file in a snapshot. The first rises before any change of its data, and
// the second differs after each move to another pool.
const SnapVersion = "ceph.snap.version"

// PurgeNotices precedes the names of the xattrs in which purges announce themselves. A mount leaves those out of
// its listings, since rsync -X could not copy them to every file system. The prefix alone reads as their list.
const PurgeNotices = "security.capstan.purge."
