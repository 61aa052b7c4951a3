// Package trim decides which inodes stay cached. It keeps a bounded number that nobody uses, gives
// caps back when a rank recalls them, and lets go of deleted files so that their space is freed.
package trim

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// linkCheckDelay limits a file that others link all the time to two checks a second.
const linkCheckDelay = 500 * time.Millisecond

// vacantAfter is how long after its last use a directory is left to another client.
const vacantAfter = int64(time.Second)

// Kernel can be asked to forget inodes.
type Kernel interface {
	Mounted() bool
	// Prunes reports whether Prune works.
	Prunes() bool
	// Prune asks it to forget inodes that nobody uses, and does not wait.
	Prune(inos ...wire.Ino)
	// DropNames is for a kernel that does not prune. False: it may have further names of the file.
	DropNames(o *op.Op, ino wire.Ino) bool
	// EndWatches ends the inotify watches of a deleted file, which keep the kernel from forgetting it.
	EndWatches(o *op.Op, ino wire.Ino)
	// DropDir drops the name of a deleted directory, and with it the cached names below it.
	DropDir(o *op.Op, ino wire.Ino)
}

// Trimmer has the inodes that nobody has open.
type Trimmer struct {
	Inodes    *inode.Table
	Requests  *request.Sender
	Caps      *capability.Manager
	Data      interface{ Discard(*inode.Inode) bool }
	Inline    interface{ Drop(*inode.Inode) }
	Prefetch  interface{ Drop(*inode.Inode) }
	Atimes    interface{ BeforeRelease(*inode.Inode) }
	Releasing func(*inode.Inode) // may be nil
	Kernel    Kernel
	MaxIdle   int
	Idle      inode.List // the kernel has forgotten them
	// Suspects are unused inodes that the kernel knows and that may be deleted. Their link count is read
	// before the kernel is told anything, because dropping a name detaches what is mounted on it.
	Suspects *inode.Set

	known    inode.List // to the kernel; some are in use
	checking atomic.Bool
	deleted  map[wire.Ino]bool // as the last round of checks found
}

// Unused lets go of an inode at once if its last name is gone, so that the rank can purge it.
// Otherwise newer ones push it out.
func (t *Trimmer) Unused(in *inode.Inode) {
	if in.IsDir() && in.TakeLinkDoubt() {
		t.checkSoon(in)
	}
	if in.Kernel.Lookups() > 0 {
		if in.Cap.ID() != 0 {
			t.known.Touch(in)
		}
		if mayBeDeleted(in) {
			t.checkSoon(in)
		}
		if !in.IsDir() && in.TakeLinkDoubt() {
			t.Kernel.Prune(in.Ino)
		}
		return
	}
	t.known.Remove(in)
	switch deleted := in.Seen&wire.MaskLink != 0 && in.Attr.Nlink == 0; {
	case deleted && !in.Cap.Revoking() && !t.Data.Discard(in), in.Unsettled():
	case deleted || in.Cap.ID() == 0:
		t.Drop(in)
	case in.Unwanted, !in.IsDir() && !in.Cap.Implemented().Has(caps.LinkShared): // others may have unlinked it
		t.Drop(in)
		in.At.FlushSoon()
	default:
		t.Idle.Push(in)
		for t.Idle.Len() > t.MaxIdle && t.Idle.Evict(t.Drop) {
		}
	}
}

// UsedOnce lets an inode that the kernel does not know go with its last reference.
func (t *Trimmer) UsedOnce(in *inode.Inode) {
	in.Unwanted = in.Unwanted || in.Kernel.Lookups() == 0
}

// Capped lists an inode that the kernel knows for recalls.
func (t *Trimmer) Capped(in *inode.Inode) {
	if !in.Referenced() && in.Kernel.Lookups() > 0 && !t.known.Has(in) {
		t.known.Push(in)
	}
}

// Drop forgets an inode and queues the release of its cap.
func (t *Trimmer) Drop(in *inode.Inode) {
	t.beforeRelease(in)
	t.Inline.Drop(in)
	t.Prefetch.Drop(in)
	if in.Cap.ID() != 0 {
		if t.Caps.Release(in) >= 64 {
			in.At.SendReleases()
		} else if in.Attr.Nlink == 0 {
			in.At.FlushSoon() // its purge waits
		}
	}
	t.Inodes.Remove(in) // last: a lookup that misses it must follow the release
}

func (t *Trimmer) beforeRelease(in *inode.Inode) {
	t.Atimes.BeforeRelease(in)
	if t.Releasing != nil {
		t.Releasing(in)
	}
}

// Forget takes back n references of the kernel.
func (t *Trimmer) Forget(in *inode.Inode, n uint64) {
	last := in.Kernel.Unref(n)
	in.Save()
	if last {
		in.Reconsider()
	}
}

// OnRecall gives caps back until the rank's target is met, least recently used first: those of inodes
// that the kernel has forgotten, then those that it knows and nobody has open. It runs exclusively.
func (t *Trimmer) OnRecall(s *session.Session, m *wire.Recall) {
	defer s.FlushSoon()
	if m.Unused != nil {
		t.releaseUnused(s, m.Unused)
		return
	} else if m.Vacate != nil && len(m.Vacate.Inos) > 0 {
		t.Vacate(s, m.Vacate.Inos)
		return
	}
	excess := s.Caps.Load() - int64(m.Max)
	for in := range t.Idle.All {
		if excess <= 0 {
			return
		} else if in.Cap.ID() != 0 && in.At == s {
			t.Drop(in)
			excess--
		}
	}
	var unused []wire.Ino
	for in := range t.known.All {
		if int64(len(unused)) >= excess || !t.Kernel.Mounted() {
			break
		}
		// A kernel that prunes keeps a file only while it is in use, by O_PATH for example, and then the
		// cap must keep its data. It keeps a directory for any cached name below it.
		switch {
		case in.Cap.ID() == 0 || in.Referenced():
			t.known.Remove(in) // until it is unused again
		case in.At != s:
		case t.Kernel.Prunes() && !in.IsDir():
			t.known.Push(in) // if the kernel refuses, another is tried next time
			in.Unwanted = true
			unused = append(unused, in.Ino)
		case t.surrender(in):
			unused = append(unused, in.Ino)
		}
	}
	if t.Kernel.Prunes() {
		t.Kernel.Prune(unused...)
	}
}

// releaseUnused gives back the cap that keeps a purge from unlinking a file, unless the file is open or
// was used in a way that the rank has yet to learn of.
func (t *Trimmer) releaseUnused(s *session.Session, u *wire.Unused) {
	switch in := t.Inodes.Get(u.Ino); {
	case in == nil || in.At != s || in.IsDir() || !u.Holds(new(in.Attr)):
	case t.Idle.Has(in):
		t.Drop(in)
	case t.surrender(in) && t.Kernel.Prunes():
		t.Kernel.Prune(in.Ino)
	}
}

// Vacate gives back the caps on a directory, inos[0], and on inodes in it, so that another client can have
// it delegated. A directory that was used lately is kept with all that is in it.
func (t *Trimmer) Vacate(s *session.Session, inos []wire.Ino) {
	now := t.Inodes.Env.Now()
	inUse := func(in *inode.Inode) bool {
		return in.Referenced() || in.Dir != nil && (now-in.Dir.UsedAt < vacantAfter || in.Dir.Timeouts.Active(now))
	}
	if dir := t.Inodes.Get(inos[0]); dir != nil && inUse(dir) {
		return
	}
	var known []wire.Ino
	for _, ino := range inos {
		switch in := t.Inodes.Get(ino); {
		case in == nil || in.At != s || in.Cap.ID() == 0 || inUse(in):
		case t.Idle.Has(in):
			t.Drop(in)
		case t.Kernel.Prunes() && !in.IsDir(): // as in OnRecall
			in.Unwanted, known = true, append(known, ino)
		default:
			t.surrender(in)
		}
	}
	t.Kernel.Prune(known...)
	s.SendReleases()
}

// surrender gives back the cap of an inode that the kernel still knows, unless it is in use. This is a
// revoke of every bit, so the kernel's attributes and names expire before the release is sent. The
// inode stays, and its next use asks the rank by number.
func (t *Trimmer) surrender(in *inode.Inode) bool {
	if in.Cap.ID() == 0 || in.Referenced() || in.Unsettled() || in.Changes.Replays() > 0 || !in.Locks.Empty() || !in.At.IsOpen() {
		return false
	}
	t.beforeRelease(in)
	t.known.Remove(in)
	t.Idle.Remove(in)
	in.Dirty.Placed()
	t.Caps.Surrender(in)
	if in.Dir != nil {
		in.Dir.Names.DropUncovered(t.Inodes.Env.Now())
	}
	return true
}

// mayBeDeleted reports whether the cap may be all that keeps a file's space from being freed. Without
// Ls no revoke announces its last unlink.
func mayBeDeleted(in *inode.Inode) bool {
	return !in.IsDir() && in.Cap.ID() != 0 && (!in.Cap.Implemented().Has(caps.LinkShared) || in.Attr.Nlink == 0)
}

// LinksChanged follows the revoke of Ls on an inode that the kernel knows and nobody has open.
func (t *Trimmer) LinksChanged(in *inode.Inode) {
	if !in.IsDir() {
		t.Kernel.Prune(in.Ino)
	}
	t.checkSoon(in)
}

func (t *Trimmer) checkSoon(in *inode.Inode) {
	t.Suspects.Add(in)
	t.schedule()
}

func (t *Trimmer) schedule() {
	if !t.checking.Load() && !t.checking.Swap(true) {
		time.AfterFunc(linkCheckDelay, t.checkSuspects)
	}
}

func (t *Trimmer) checkSuspects() {
	o := t.Inodes.Env.Begin(&op.Caller{Op: "link check"})
	defer o.End()
	deleted := map[wire.Ino]bool{}
	for in := range t.Suspects.Each(o) {
		t.Suspects.Remove(in)
		o.Ino = in.Ino
		if err := t.checkLinks(o, in); errors.Is(err, op.ErrClosed) {
			return
		} else if err != nil && !errors.Is(err, syscall.ESTALE) {
			t.Inodes.Env.Log.Warn().Err(err).Stringer("ino", in.Ino).Msg("read the link count of a file that may be deleted")
		}
		if in.Attr.Nlink == 0 && in.Kernel.Lookups() > 0 {
			deleted[in.Ino] = true
		}
	}
	t.deleted = deleted
	t.checking.Store(false)
	if t.Suspects.Len() > 0 {
		t.schedule()
	}
}

func (t *Trimmer) checkLinks(o *op.Op, in *inode.Inode) error {
	switch {
	case t.Inodes.Sessions.Closing:
		return nil
	case in.IsDir():
		return t.checkDir(o, in)
	case in.Referenced() || in.Kernel.Lookups() == 0 || !mayBeDeleted(in):
		return nil
	}
	if err := t.Requests.Refresh(o, in, wire.MaskLink); err != nil {
		return err
	}
	if mayBeDeleted(in) {
		t.Suspects.Add(in) // until the kernel has forgotten it, or Ls is back
	}
	switch {
	case in.Attr.Nlink > 0:
	case t.Kernel.Prunes():
		t.Kernel.Prune(in.Ino)
	case !t.Kernel.DropNames(o, in.Ino):
		t.surrender(in)
	}
	if in.Attr.Nlink == 0 && t.deleted[in.Ino] { // more than a name holds it
		t.Kernel.EndWatches(o, in.Ino)
	}
	return nil
}

// checkDir makes the kernel forget a deleted directory. The kernel keeps one for any cached name below
// it, such as .snap or a name that was not found. The name is dropped in the second round, so that a
// watcher hears of the deletion first.
func (t *Trimmer) checkDir(o *op.Op, in *inode.Inode) error {
	if in.Cap.ID() == 0 { // then the rank does not keep it for this client
		return nil
	}
	if in.Referenced() {
		in.DoubtLinks()
		return nil
	}
	if err := t.Requests.Refresh(o, in, wire.MaskLink); err != nil {
		return err
	}
	switch {
	case in.Attr.Nlink > 0:
	case in.Kernel.Lookups() == 0:
		in.Reconsider()
	case t.deleted[in.Ino]:
		t.Kernel.DropDir(o, in.Ino)
	default:
		t.Suspects.Add(in)
	}
	return nil
}
