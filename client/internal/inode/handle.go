package inode

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// Handle is an open file or directory, guarded by the inode's lock. Only its methods change the
// fields that name no owner.
type Handle struct {
	Inode               *Inode
	Life                uint64 // of the client when it was opened
	Read, Write, Append bool
	Lazy                bool
	Direct, KeepsPages  bool // as chosen at the open: it bypasses the kernel's pages; those may stay
	Listed              bool // namespace: the directory's last rows were returned
	CheckedCaps         bool // permission: security.capability was asked for
	Cursor              dentry.Cursor
	Stream              readahead.Stream

	opener     author.Author
	closer     author.Author // of its last descriptor so far, if the file had an exclusive lock then
	errorsSeen uint64        // Errors.seq at the last fsync
	errorsOld  uint64        // and at the open
	closeSeen  uint64        // and at the last close of a descriptor
	saved      *mountstate.File

	// These say how a handle that was open for writing at a loss has reported that.
	refused  atomic.Bool // a write or an fsync has failed, and all further ones will
	told     bool        // an fsync has failed, or a close by the opener's process
	toldName string      // the command name of that process then
}

// Opens is the handle's share of its inode's counts.
func (h *Handle) Opens() capstate.Opens {
	count := func(is bool) int {
		if is {
			return 1
		}
		return 0
	}
	return capstate.Opens{Read: count(h.Read), Write: count(h.Write), ReadWrite: count(h.Read && h.Write),
		Append: count(h.Append), Lazy: count(h.Lazy)}
}

// BecomeAppending follows O_APPEND that was set after the open. The inode's counts follow.
func (h *Handle) BecomeAppending() {
	if !h.Append {
		h.Append = true
		h.Inode.Use.Open(capstate.Opens{Append: 1})
	}
}

// BecomeReadOnly ends the writing through a handle that no kernel has. The inode's counts follow.
func (h *Handle) BecomeReadOnly() {
	was := h.Opens()
	h.Read, h.Write, h.Append, h.Lazy = true, false, false, false
	h.Inode.Use.Open(h.Opens())
	h.Inode.Use.Close(was)
}

// BecomeLazy makes a handle for writing lazy, and reports whether it was not before.
func (h *Handle) BecomeLazy() bool {
	if !h.Write || h.Lazy {
		return false
	}
	h.Lazy = true
	h.Inode.Use.Open(capstate.Opens{Lazy: 1})
	return true
}

// ChooseCaching says how the handle uses the kernel's pages. It must precede the reply to the open,
// since the kernel fixes both then (F8).
func (h *Handle) ChooseCaching(direct, keepsPages bool) { h.Direct, h.KeepsPages = direct, keepsPages }

// SkipReportedErrors follows the open. As on Linux, a new handle's fsync reports an earlier loss only if
// no fsync had done so by then.
func (h *Handle) SkipReportedErrors() {
	e := &h.Inode.Errors
	h.errorsSeen = e.seq
	if err := h.Inode.Unreported(); err != nil {
		if e.seq == 0 { // the inode has left the cache since
			h.Inode.Fail(err)
		}
		h.errorsSeen = e.seq - 1
	}
	h.errorsOld = e.seq
}

// Lost returns ErrLost if the file's locks were lost since it was opened, unless Errors.LoseLocks has spared it.
func (h *Handle) Lost() error {
	if lost := h.Inode.Errors.locksLost; h.Life < lost && (h.saved == nil || h.saved.Life < lost) {
		return op.ErrLost
	}
	return nil
}

// LostFor is Lost that also fails a mount's caller who has lost a lock of the file through another handle, or
// through this one while it shares that with other processes.
func (h *Handle) LostFor(o *op.Op) error {
	in := h.Inode
	if h.saved != nil && in.HasLostLocks() && slices.Contains(in.table.Env.Holders.LostBy(op.AuthorOf(&o.Caller).WithSession()), in.Ino) {
		return op.ErrLost
	}
	return h.Lost()
}

// Guarded returns ErrLost while a handle for reading and writing must not build on a file that has lost data. With
// page it asks for the kernel's cache, which would answer such handles of the file without the mount.
func (h *Handle) Guarded(page bool) error {
	updates := h.Read && h.Write || page && h.Inode.Use.Opens().ReadWrite > 0
	if updates && h.Inode.Guarded() {
		return op.ErrLost
	}
	return nil
}

// Writable implements op.OpenFile. Further writes would leave a gap where the lost ones were.
func (h *Handle) Writable() error {
	err := h.unwritable()
	if err != nil && h.Write {
		h.refused.Store(true)
	}
	return err
}

func (h *Handle) unwritable() error {
	if h.Write && h.Life < h.Inode.Errors.dataLost {
		return op.ErrLost
	}
	return h.Lost()
}

// OpenedBy records the caller of the open, and returns h. The write-back of a mapping counts for the opener,
// and may come after its thread has ended.
func (h *Handle) OpenedBy(o *op.Op) *Handle {
	h.opener = op.AuthorOf(&o.Caller)
	if h.Read && h.Write {
		h.opener = h.opener.WithProcess()
		h.noteMapper(h.Mapper())
	}
	return h
}

// Opener returns that caller.
func (h *Handle) Opener() author.Author { return h.opener }

// Mapper is the author of the stores to a mapping of h. After a takeover only the opener's number is known, and
// an author without a session would stand for every program.
func (h *Handle) Mapper() author.Author {
	a := h.opener
	if a.Thread != 0 && a.Session == 0 {
		a.Session = author.EndedSession
	}
	return a
}

func (h *Handle) noteMapper(by author.Author) {
	if m := h.Inode.Mapping; m != nil {
		m.mappers = slices.DeleteFunc(m.mappers, func(x mapper) bool { return x.through == h && x.by.UID == by.UID })
		m.mappers = append(m.mappers, mapper{through: h, by: by})
	}
}

// ClosedBy counts the stores to a mapping of h for the caller of a close too, if that is another user than the
// opener. A daemon may open its files as root, and change its user and session before it works on them.
func (h *Handle) ClosedBy(o *op.Op) {
	in := h.Inode
	if o.Thread && in.Locks.HasWriteLock() {
		h.closer = op.AuthorOf(&o.Caller).WithSession()
	}
	if !h.Read || !h.Write || !o.Thread || o.UID == h.opener.UID || in.Mapping == nil || in.Mapping.writeBacks == 0 {
		return
	}
	closer := op.AuthorOf(&o.Caller).WithProcess()
	h.noteMapper(closer)
	if _, at := in.LatestWrite(); !in.clean() {
		in.writers.Note(in.writerMirror(), closer, at, false)
	}
}

// Closer returns the caller whom ClosedBy has last seen close h under an exclusive lock.
func (h *Handle) Closer() author.Author { return h.closer }

// Mappers lists the programs whose stores a write-back through h may carry. The kernel chooses any of the
// file's handles for that.
func (h *Handle) Mappers() []author.Author {
	if m := h.Inode.Mapping; m != nil {
		return m.Mappers()
	}
	return []author.Author{h.Mapper()}
}

// FsyncError returns the loss that no fsync of h has reported yet.
func (h *Handle) FsyncError(o *op.Op) error {
	in, losses := h.Inode, &h.Inode.table.Env.Losses
	if h.errorsSeen >= in.Errors.seq {
		return cmp.Or(h.refusal(), in.displaced(o, !h.Write))
	}
	o.Reach(mountstate.Uncertain) // so it fails also if this process dies before it replies
	h.errorsSeen = in.Errors.seq
	if h.saved != nil {
		h.saved.ErrorsSeen = h.errorsSeen
	}
	if in.IsDir() {
		losses.Reported(in.Ino)
	} else {
		losses.Fsynced(in.Ino, o.Intent().By)
		losses.FileFailed(o.Intent().By)
	}
	if h.refusal() == nil && h.wasWriting() { // the program can repair the file through this handle
		losses.Told(in.Ino, h.opener)
	}
	return in.Errors.last
}

// CloseError returns the loss for the close of one descriptor of h. Any child that has inherited a descriptor
// closes it, mostly without a look at the result. So a close ends nothing, and the opener's own close fails
// even if another has failed before.
func (h *Handle) CloseError(o *op.Op) error {
	e := &h.Inode.Errors
	switch {
	case !h.Write || h.errorsSeen >= e.seq && h.unwritable() == nil:
		return h.unwritable()
	case o.Thread && author.IsExiting(o.PID): // nobody sees the result
		return h.unwritable()
	case h.errorsSeen >= e.seq, !h.wasWriting() && !h.Inode.table.Env.Losses.Closed(h.Inode.Ino):
		return h.failClose(o, h.unwritable())
	case !o.Thread: // a program that uses the library has only one descriptor
		h.told = h.wasWriting()
		o.ActFor(h.opener)
		return h.FsyncError(o)
	case h.closeSeen == e.seq && !h.openedBy(o):
		return h.unwritable()
	}
	h.closeSeen = e.seq
	if !h.wasWriting() {
		return e.last
	}
	return h.failClose(o, e.last)
}

func (h *Handle) openedBy(o *op.Op) bool {
	return !o.Thread || h.opener.Thread == 0 || new(author.Processes).SameProcess(o.PID, h.opener.Thread)
}

// failClose returns err, and notes if that tells the opener.
func (h *Handle) failClose(o *op.Op, err error) error {
	if err != nil && h.openedBy(o) {
		h.told = true
		h.toldName = author.Name(new(author.Processes).ProcessOf(h.opener).Thread)
	}
	return err
}

func (h *Handle) wasWriting() bool { return h.Write && h.errorsOld < h.Inode.Errors.seq }

// refusal is Writable for an fsync.
func (h *Handle) refusal() error {
	err := h.Writable()
	h.told = h.told || h.Write && err != nil
	return err
}

// Save mirrors the handle for a successor process under the kernel's number, until Close.
func (h *Handle) Save(state *mountstate.State, number uint64, direct bool) {
	h.saved = state.Files.Add(mountstate.File{Handle: number, Ino: h.Inode.Ino, Life: h.Life, ErrorsSeen: h.errorsSeen,
		Read: h.Read, Write: h.Write, Append: h.Append, Direct: direct, Opener: h.opener.Thread})
	h.saved.Name.Set(h.Inode.Location().Name)
}

// SaveDirectory follows Save for a file in a snapshot. Such a file can lose nothing, so the field for
// errors holds its directory, which the successor needs.
func (h *Handle) SaveDirectory() { h.saved.ErrorsSeen = uint64(h.Inode.Location().Parent) }

// Restore makes a new handle continue one that the mount's previous process has saved.
func (h *Handle) Restore(saved *mountstate.File) {
	h.saved = saved
	h.Life, h.errorsSeen, h.Direct = saved.Life, saved.ErrorsSeen, saved.Direct
	h.errorsOld = saved.ErrorsSeen
	h.opener = author.Author{UID: author.AnyUser, Thread: saved.Opener}.WithSession()
	if h.Read && h.Write {
		mapper := h.Mapper()
		mapper.UID = author.UserOf(saved.Opener)
		h.noteMapper(mapper)
	}
}

// RestoreInSnapshot is Restore for a file in a snapshot, whose handles are all alike.
func (h *Handle) RestoreInSnapshot(saved *mountstate.File) { h.saved = saved }

// Close ends the mirror, and the stop for a loss that h has reported. The caller has removed the handle from the inode's counts.
func (h *Handle) Close() {
	switch losses := &h.Inode.table.Env.Losses; {
	case h.told && (h.refused.Load() || h.opener.Thread == 0):
		losses.Told(h.Inode.Ino, h.opener)
	case h.told:
		losses.MayHaveTold(h.Inode.Ino, h.opener, h.toldName)
	}
	if m := h.Inode.Mapping; m != nil && h.Read && h.Write {
		m.mappers = slices.DeleteFunc(m.mappers, func(x mapper) bool { return x.through == h })
	}
	if h.saved != nil {
		h.Inode.table.Env.State.Files.Remove(h.saved)
	}
	h.saved = nil
	h.Lazy = false
}
