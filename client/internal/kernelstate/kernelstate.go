// Package kernelstate records what the kernel may have of one inode: references and attributes (this
// file), a size (size.go) and pages (pages.go). Package kernelcache acts on it; see
// docs/internals/kernel.md. The inode's lock guards everything here.
package kernelstate

import (
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// State is that of one inode. Dir is the type of the client's inodes.
type State[Dir any] struct {
	Auth  Auth
	Gate  Gate
	Holes Holes
	Reads Reads

	lookups    uint64
	known      bool
	shownBy    *Dir
	attrsUntil int64

	shownSize  uint64
	shownMtime wire.Time
	maxSize    uint64
	behind     bool
	size       sizeDoubts

	pages, oldPages bool
	fills           uint64
	draining        bool

	syncsBegun, syncsEnded uint64
	syncOver               op.Event
}

// Restore takes what the mount's previous process has saved. All that it has not saved counts as changed.
func (k *State[Dir]) Restore(saved *mountstate.Inode) {
	*k = State[Dir]{lookups: saved.Lookups, known: saved.Cached || saved.Mapped, pages: saved.Cached,
		oldPages: saved.Cached, maxSize: saved.Size, behind: true}
	k.AfterOutage()
	k.Auth.change(true)
}

// RestoreOpen follows Restore for a file that is open. Its size in the kernel may be any.
func (k *State[Dir]) RestoreOpen() {
	k.known = true
	k.size.unknown = true
}

// Lookups counts the kernel's references.
func (k *State[Dir]) Lookups() uint64 { return k.lookups }

// Ref counts a reference that the kernel gets with a reply. With the first one the kernel makes a new
// inode from the reply, so all doubts about its size and owner end.
func (k *State[Dir]) Ref() {
	k.lookups++
	if k.lookups == 1 {
		k.Resized(0)
		k.Auth.AdoptAll()
	}
}

// RefStale is Ref for a seeded bug, whose reply repeats old attributes.
func (k *State[Dir]) RefStale() { k.lookups++ }

// Unref takes back n references, and reports whether none is left. The kernel has then evicted the
// inode, with its attributes and pages.
func (k *State[Dir]) Unref(n uint64) (last bool) {
	k.lookups -= min(n, k.lookups)
	if k.lookups > 0 {
		return false
	}
	k.known = false
	k.shownBy = nil
	k.attrsUntil = 0
	k.pages, k.oldPages = false, false
	return true
}

// Disown takes back the references of lookups that the client has made for itself.
func (k *State[Dir]) Disown() {
	k.lookups = 0
	k.known = false
}

// Known reports whether the kernel has named the inode in a request, so that an invalidation will find it.
func (k *State[Dir]) Known() bool { return k.known }

// Named records such a request. The reply that first showed the inode has been applied by then.
func (k *State[Dir]) Named() {
	k.known = true
	k.shownBy = nil
}

// KnownIf is for the reply that creates an inode, which invalidations wait for. The inode counts as
// known if that gives its attributes a timeout, which timed finds out.
func (k *State[Dir]) KnownIf(timed func() bool) bool {
	k.known = true
	k.known = timed()
	return k.known
}

// ShownBy is the directory in whose reply with timeouts the kernel first heard of the inode, or nil.
// An invalidation must wait until that reply is applied.
func (k *State[Dir]) ShownBy() *Dir { return k.shownBy }

// ShowIn records such a reply, and reports whether it is the first that the kernel hears of the inode.
func (k *State[Dir]) ShowIn(dir *Dir) (first bool) {
	if k.Findable() {
		return false
	}
	k.shownBy = dir
	return true
}

// RepliesApplied follows when the kernel has applied all replies about dir.
func (k *State[Dir]) RepliesApplied(dir *Dir) {
	if k.shownBy == dir {
		k.shownBy = nil
	}
}

// Findable reports whether an invalidation can reach the inode, at once or after a wait for ShownBy.
func (k *State[Dir]) Findable() bool { return k.known || k.shownBy != nil }

// AttrsUntil is when the timeout of the attributes ends, or 0.
func (k *State[Dir]) AttrsUntil() int64 { return k.attrsUntil }

// TrustAttrs records a reply that gives the attributes a timeout.
func (k *State[Dir]) TrustAttrs(until int64) { k.attrsUntil = until }

// VoidAttrs ends that timeout. The caller tells the kernel, by a notification or a reply without one.
func (k *State[Dir]) VoidAttrs() { k.attrsUntil = 0 }

// AuthChanged records a change of mode, or with owner of the owner, that no reply tells the kernel.
// It does not matter unless the kernel has the inode. The kernel has the root without a lookup.
func (k *State[Dir]) AuthChanged(owner bool) {
	if k.lookups > 0 || k.known {
		k.Auth.change(owner)
	}
}

// Auth says whether the kernel may go by an old owner or mode. It counts changes.
type Auth struct{ last, lastOfOwner, adopted, tried uint32 }

func (a *Auth) change(owner bool) {
	a.last++
	if owner {
		a.lastOfOwner = a.last
	}
}

// Old reports whether the kernel may have an old owner or mode.
func (a *Auth) Old() bool { return a.last > a.adopted }

// OldOwner reports whether it may have an old owner.
func (a *Auth) OldOwner() bool { return a.lastOfOwner > a.adopted }

// Last identifies the latest change, for Adopt.
func (a *Auth) Last() uint32 { return a.last }

// Adopt records that the kernel knows of the changes up to one.
func (a *Auth) Adopt(upTo uint32) { a.adopted = max(a.adopted, upTo) }

// Tried records the end of an attempt to make the kernel adopt the changes up to one.
func (a *Auth) Tried(upTo uint32) { a.tried = max(a.tried, upTo) }

// Stuck reports whether such an attempt has failed, and no later one has succeeded.
func (a *Auth) Stuck() bool { return a.tried > a.adopted }

// AdoptAll records a reply that the kernel never ignores.
func (a *Auth) AdoptAll() { a.adopted = a.last }
