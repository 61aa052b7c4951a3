package op

import (
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Caller says for whom a call is made and how it may be given up. Cancel is closed when a signal
// has arrived, and the call stops waiting only if Killed then says so (B9).
type Caller struct {
	UID, GID, PID uint32
	Cancel        <-chan struct{}
	Killed        func(pid uint32) bool
	Thread        bool   // PID is a thread of this host, whose permissions the kernel has checked
	Serves        bool   // PID is a server that syncs each client's changes before it confirms them
	Request       uint64 // the kernel's number of the request

	Op  string   // for reports: the kernel's request
	Ino wire.Ino // and its inode
	Job string   // the caller's Slurm job or pod, if that is known

	Kernel      AuthRefresher        // the kernel that has checked a Thread's permissions; may be nil
	Idmapped    Idmapped             // nil: UID and GID are the caller's ids in this file system
	Progress    *mountstate.Progress // lets a successor process finish the request; may be nil
	Loan        *readahead.Loan      // if set, the result of a read is valid only until its Return
	Uncached    bool                 // reads bypass the read cache, as with O_DIRECT
	NoReadAhead bool                 // reads bypass the read cache, but use the disk cache
	SkipBlocks  bool                 // those of a sparse file in a snapshot are not counted, which would ask the OSDs

	squashed         bool
	hostUID, hostGID uint32 // before Squash
}

// Idmapped marks a Caller whose ids cannot be compared with owners.
type Idmapped interface {
	// LookedUp reports whether the kernel has had ino under a name since the thread looked it up.
	LookedUp(thread uint32, dir wire.Ino, name string, ino wire.Ino) bool
	AuthRefresher
}

// AuthRefresher corrects the attributes by which a kernel checks permissions.
type AuthRefresher interface {
	// RefreshAuth makes the kernel adopt the cached owner and mode. With drain it then waits for the
	// calls that hold the inode's lock.
	RefreshAuth(ino wire.Ino, isDir, drain bool) error
}

// Squash maps root's user and group to nobody and takes the real root's capabilities from the caller.
func (k *Caller) Squash() {
	k.squashed, k.hostUID, k.hostGID = true, k.UID, k.GID
	k.UID, k.GID = wire.SquashID(k.UID), wire.SquashID(k.GID)
}

// Creds returns the caller's credentials. For a thread that costs a read of /proc.
func (o *Op) Creds() perm.Creds {
	switch {
	case o.squashed:
		host := perm.OfThread(o.PID, o.hostUID, o.hostGID)
		c := host.Squashed()
		c.UID = o.UID
		c.Exact = host.Exact || host.UID == 0 || host.GID == 0 // root is never left to the kernel's check
		return c
	case o.Idmapped != nil:
		return perm.OnHost(o.PID)
	case !o.Thread:
		return perm.Assumed(o.UID, o.GID)
	}
	return perm.OfThread(o.PID, o.UID, o.GID)
}

// Rootless reports whether Squash has taken nothing that counts for f from a caller in a user namespace, so that the
// kernel's check stands. Under overlayfs, that check was made with capabilities that the thread itself may have dropped.
func (o *Op) Rootless(f perm.File) bool {
	return o.squashed && o.hostUID != 0 && o.hostGID != 0 && perm.Rootless(o.PID, f)
}

// UnchangedBySquash reports whether Squash has taken nothing that counts for f from a thread, so that the kernel's
// check stands. It spares the members of a group the read of /proc that would show their groups.
func (o *Op) UnchangedBySquash(f perm.File) bool {
	return o.squashed && o.Thread && o.Idmapped == nil && o.hostUID != 0 && o.hostGID != 0 && !f.NamesGroup(0) &&
		perm.Unprivileged(o.PID)
}

// MayActForOverlay reports whether overlayfs may be changing f for a rootless container. It does so with the
// capabilities of whoever has mounted it, which the thread itself may have dropped.
func (o *Op) MayActForOverlay(f perm.File) bool {
	return o.Thread && o.Idmapped == nil && perm.RootlessOver(o.PID, f)
}

// IsSquashed reports whether the caller has passed through Squash, whatever its ids.
func (o *Op) IsSquashed() bool { return o.squashed }

// IsSquashedAdmin reports whether Squash has taken CAP_SYS_ADMIN from the host's root.
func (o *Op) IsSquashedAdmin() bool {
	return o.squashed && o.hostUID == 0 && perm.OfThread(o.PID, o.hostUID, o.hostGID).Capable(unix.CAP_SYS_ADMIN)
}

// Restricted reports whether ownership limits the caller.
func (o *Op) Restricted() bool { return o.Thread && (o.UID != 0 || o.Idmapped != nil) }

// Reach records how far a write has come, for a successor process.
func (o *Op) Reach(stage mountstate.Stage) {
	if o.Progress != nil {
		o.Progress.Stage = stage
	}
}

// ReachAppending precedes a buffered append that ends at the given offset.
func (o *Op) ReachAppending(ino wire.Ino, end uint64) {
	if p := o.Progress; p != nil {
		p.Stage = mountstate.Repeatable // a successor must not see a stage with the wrong tid
		p.Ino, p.Tid = ino, wire.Tid(end)
		p.Stage = mountstate.Appending
	}
}

// ReachCopied records how many bytes of a range are copied.
func (o *Op) ReachCopied(n uint64) {
	if p := o.Progress; p != nil {
		p.Stage = mountstate.Uncertain // a successor must not see a stage with the wrong tid
		p.Tid = wire.Tid(n)
		p.Stage = mountstate.Copied
	}
}

// At reports whether the request is at a stage, which a crashed process may have left it in.
func (o *Op) At(stage mountstate.Stage) bool { return o.Progress != nil && o.Progress.Stage == stage }
