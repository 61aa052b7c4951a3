// Package fileio opens, reads, writes, resizes and syncs files.
package fileio

import (
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/atime"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/diskcache"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inline"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Kernel is the kernel's page cache, which I/O must keep true.
type Kernel interface {
	// Opened decides how a new handle of a regular file uses the pages.
	Opened(h *inode.Handle)
	Closed(in *inode.Inode)
	// Filling precedes a read whose result the kernel keeps.
	Filling(in *inode.Inode)
	// Write runs Files.WriteData or Files.WritePages for a write.
	Write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl WriteFlags) error
	// Bypass runs a change of r that does not pass the pages.
	Bypass(o *op.Op, in *inode.Inode, r extent.Range, change func() error) error
	// WriteBack waits until the pages of r are written back and dropped.
	WriteBack(o *op.Op, in *inode.Inode, r extent.Range) error
}

// Files does the file I/O of one client.
type Files struct {
	Env      *op.Env
	Sessions *session.Set
	Requests *request.Sender
	Caps     *capability.Manager
	Store    *objio.Store
	Data     *writeback.Writer
	Ahead    *readahead.Cache
	Disk     *diskcache.Cache // may be nil
	Inline   *inline.Cache
	Quotas   *quota.Quotas
	Permit   *permission.Checker
	Atimes   *atime.Times
	Usage    *usage.Meters
	Kernel   Kernel
	// TryAsync completes a request under a delegation, or returns nil.
	TryAsync func(*op.Op, *wire.Request) (*request.Call, error)

	Async     bool         // a change of size may precede the rank's knowledge of it
	ForceLazy bool         // for all files that are opened from now on
	OpenFiles atomic.Int64 // inodes that are open for I/O
	usedLazy  atomic.Bool
}

// Mode is what a file is opened for.
type Mode struct{ Read, Write, Append bool }

// ModeOf takes it from the flags of open(2).
func ModeOf(flags uint32) Mode {
	access := flags & syscall.O_ACCMODE
	write := access == syscall.O_WRONLY || access == syscall.O_RDWR
	return Mode{access != syscall.O_WRONLY, write, write && flags&syscall.O_APPEND != 0}
}

// Caps returns those to ask for, and those of them without which no I/O can begin.
func (m Mode) Caps() (want, must caps.Bits) {
	if m.Read {
		want, must = capstate.WantRead, caps.FileRd
	}
	if m.Write {
		want, must = want|capstate.WantWrite, must|caps.FileWr
	}
	if m.Append {
		want |= caps.FileExcl
	}
	return want, must
}

// NewHandle opens an inode without any check or request.
func (f *Files) NewHandle(in *inode.Inode, m Mode) *inode.Handle {
	h := &inode.Handle{Inode: in, Life: f.Sessions.Life, Read: m.Read, Write: m.Write, Append: m.Append}
	h.SkipReportedErrors()
	in.Ref()
	if in.Use.Open(h.Opens()) {
		f.OpenFiles.Add(1)
	}
	if m.Read {
		in.Use.NoteRead(f.Env.Now())
	}
	if m.Write {
		in.Use.NoteWrite(f.Env.Now() - int64(60*time.Millisecond))
	}
	if in.IsFile() {
		in.Activate()
		if f.ForceLazy {
			f.SetLazy(h)
		}
		shared := in.Cap.Issued()&(caps.FileShared|caps.FileExcl) == 0
		current := in.Cap.Issued().Has(caps.FileCache) && !in.Kernel.OldPages()
		h.ChooseCaching(!h.Read || h.Write || h.Append || shared, current)
		f.Kernel.Opened(h)
	}
	return h
}

// Open opens an inode. A client that holds what the mode needs asks nobody.
func (f *Files) Open(o *op.Op, in *inode.Inode, flags uint32, killPriv bool) (*inode.Handle, error) {
	err := f.Permit.BeforeOpen(o, in)
	if err == nil {
		err = f.Permit.Open(o, in, flags)
	}
	if err == nil && !in.IsDir() && flags&syscall.O_TRUNC != 0 {
		err = f.Empty(o, in, killPriv)
	}
	if err != nil {
		return nil, err
	} else if !in.IsFile() {
		return f.NewHandle(in, Mode{}), nil
	}
	mode := ModeOf(flags)
	if want, must := mode.Caps(); !in.Holds(must|caps.FileShared) || f.lacksVersion(o, in, mode) { // with Fs the file is not shared
		if err := f.Requests.Run(o, &wire.Request{Op: wire.OpOpen, Ino: in.Ino, Want: want, OpenFlags: flags}); err != nil {
			return nil, err
		}
	}
	return f.NewHandle(in, mode).OpenedBy(o), nil
}

// Release closes a handle. It waits for nothing: close promises no more than write did.
func (f *Files) Release(h *inode.Handle) {
	in := h.Inode
	if in.Use.Close(h.Opens()) {
		f.OpenFiles.Add(-1)
	}
	if h.Write && in.Use.Opens().Write == 0 {
		in.Blocks.KeepTotalOnly()
	}
	if !in.Use.Opens().Any() && in.Locks.Empty() {
		in.Holders.CloseAll()
	}
	h.Close()
	f.Kernel.Closed(in)
	f.Ahead.End(&h.Stream)
	f.DropCached(in)
	switch {
	case !in.At.IsOpen() || in.Cap.Revoking():
	case in.Buffer != nil:
		if in.Use.Opens().Write == 0 && (!in.Alone() || in.Watched) {
			f.Data.Flush(in) // another host may wait for the data
		}
	case in.Dirty.Unsent() || h.Write && in.Use.Opens().Write == 0 && in.Cap.Reported()&capstate.WriteBits != 0:
		f.Caps.EndWriting(in)
	}
	if in.Buffer == nil && in.Use.OwesClose() && in.Cap.ID() != 0 {
		in.Activate() // a tick reports it
	}
	in.Unref()
}

// SetLazy lets a handle buffer under Fl although other hosts use the file. They see the data after
// fsync, close or an unlock. The buffer never outlives Fw, so sizes and truncation stay exact.
func (f *Files) SetLazy(h *inode.Handle) {
	if h.BecomeLazy() {
		f.usedLazy.Store(true)
	}
}

// buffersShared reports whether other hosts may use the file without a revoke of its buffer.
func buffersShared(in *inode.Inode) bool {
	return in.Buffer != nil && !in.Cap.Implemented().Has(caps.FileBuffer) && in.Cap.Region() == nil
}

// InheritBuffer takes over what a crashed process had buffered under the given caps. Without Fb those writes may
// have been lazy, although no handle of this process is.
func (f *Files) InheritBuffer(in *inode.Inode, left *mountstate.FileBuffer, held caps.Bits) {
	if !left.Empty() && !held.Has(caps.FileBuffer) {
		f.usedLazy.Store(true)
	}
	f.Data.Inherit(in, left)
}

// BeforeClose stores the lazy writes to a handle's file.
func (f *Files) BeforeClose(o *op.Op, h *inode.Handle) error {
	if !h.Write || !buffersShared(h.Inode) {
		return nil
	}
	return f.Data.Settle(o, h.Inode)
}

// BeforeUnlock stores the lazy writes to all files, because a lock file usually guards others.
func (f *Files) BeforeUnlock(o *op.Op) error {
	if !f.usedLazy.Load() {
		return nil
	}
	return f.Data.SettleAll(o, buffersShared)
}
