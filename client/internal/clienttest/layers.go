package clienttest

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/atime"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inline"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

// Layers are the components that others name as their needs. What they call upwards does nothing.
type Layers struct {
	Caps    *capability.Manager
	Replies *reply.Applier
	Objects *Objects
	Data    *writeback.Writer
	Files   *fileio.Files
}

// AddCaps adds Caps and Objects.
func (w *World) AddCaps() {
	w.Objects = &Objects{}
	store := &objio.Store{Barrier: w.Sessions.Barrier}
	store.Use(w.Objects)
	w.Caps = &capability.Manager{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Store: store,
		Usage: &usage.Meters{Inodes: w.Inodes}, DirtyExpire: int64(time.Second),
		Kernel: Nothing{}, Data: noData{}, Cache: Nothing{}, Delegations: Nothing{}, Quotas: Nothing{},
		Inline: func(*inode.Inode, *wire.InodeStat) {}}
	w.Requests.HeardAt = w.Caps.HeardAt
	w.Alone(func(*op.Op) { w.Inodes.AddChecks(w.Caps.Check) })
}

// AddReplies adds those and Replies.
func (w *World) AddReplies() {
	w.AddCaps()
	w.Replies = &reply.Applier{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps,
		Created: func(*inode.Inode) {}}
	w.Requests.Replies = w.Replies
}

// AddData adds those and Data.
func (w *World) AddData() {
	w.AddReplies()
	w.Data = &writeback.Writer{Env: w.Env, Sessions: w.Sessions, Store: w.Caps.Store, Caps: w.Caps,
		Inline: &inline.Cache{Inodes: w.Inodes, Caps: w.Caps}, Ahead: &readahead.Cache{},
		Files: w.Inodes.NewSet(), Budget: buffer.Budget{Max: 64 << 20}}
	w.Caps.Data, w.Caps.Inline, w.Replies.Created = w.Data, w.Data.Inline.Apply, w.Data.Created
	w.Alone(func(*op.Op) { w.Env.AfterUnlock = func() { w.Sessions.Flush(); w.Data.Send() } })
	w.Alone(func(*op.Op) { w.Inodes.AddChecks(w.Data.Check, w.Data.Inline.Check, w.Data.Ahead.Check) })
}

// AddFiles adds those and Files.
func (w *World) AddFiles() {
	w.AddData()
	w.Files = &fileio.Files{TryAsync: func(*op.Op, *wire.Request) (*request.Call, error) { return nil, nil },
		Env: w.Env, Sessions: w.Sessions, Requests: w.Requests, Caps: w.Caps, Store: w.Caps.Store,
		Data: w.Data, Ahead: w.Data.Ahead, Inline: w.Data.Inline, Usage: w.Caps.Usage,
		Quotas: &quota.Quotas{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps, Data: w.Data},
		Permit: &permission.Checker{Inodes: w.Inodes, Requests: w.Requests, Change: w.Requests.Do},
		Atimes: &atime.Times{Inodes: w.Inodes, Requests: w.Requests}}
	w.Files.Kernel = noPages{w.Files}
}

// Grant makes the inode's rank set its caps to bits. It needs AddCaps.
func (w *World) Grant(in *inode.Inode, bits caps.Bits) {
	m := &wire.CapGrant{Op: wire.CapGrantOp, Stat: wire.InodeStat{Ino: in.Ino, Cap: Stat(in.Ino, bits).Cap}}
	m.Stat.Cap.Seq = in.Cap.Seq() + 1
	if !bits.Has(in.Cap.Pending()) {
		m.Op = wire.CapRevoke
	}
	w.Deliver(in.At.Rank, m)
}

// Buffer buffers a write that needs no wait. It needs AddData.
func (w *World) Buffer(in *inode.Inode, data string, off uint64) {
	w.With(in, func(*op.Op) { w.Data.Accept(in, []byte(data), off, writeback.Room{}) })
}

// Open opens a cached file. It needs AddFiles.
func (w *World) Open(in *inode.Inode, flags uint32) (h *inode.Handle) {
	w.With(in, func(*op.Op) { h = w.Files.NewHandle(in, fileio.ModeOf(flags)) })
	return h
}

// Write begins a write() at off.
func (w *World) Write(h *inode.Handle, data string, off uint64) *Operation {
	return w.Go(h.Inode, func(o *op.Op) error {
		return w.Files.Write(o, h, []byte(data), off, fileio.WriteFlags{Append: h.Append})
	})
}

// Nothing is a kernel that caches nothing, and a client without cache limit, delegations or quotas.
type Nothing struct{}

func (Nothing) Revoking(*inode.Inode, caps.Bits, bool) bool                    { return false }
func (Nothing) Invalidate(*op.Op, *inode.Inode, caps.Bits, bool)               {}
func (Nothing) NoteShared(*inode.Inode)                                        {}
func (Nothing) WriteBackStores(*op.Op, *inode.Inode) error                     { return nil }
func (Nothing) VoidAttrs(*op.Op, *inode.Inode)                                 {}
func (Nothing) Renaming(*op.Op, *request.Call, *inode.Inode, *inode.Inode)     {}
func (Nothing) NeedsHold(*op.Op, *wire.Request, *inode.Inode, string) bool     { return false }
func (Nothing) Held(*op.Op, *request.Call)                                     {}
func (Nothing) Reached(_, _ *inode.Inode)                                      {}
func (Nothing) Trust(*op.Op, *inode.Inode, string, *inode.Inode, *inode.Entry) {}
func (Nothing) Expire(*op.Op, *inode.Inode, func(string) bool)                 {}
func (Nothing) ExpireLeased(*op.Op)                                            {}
func (Nothing) LosePages(*op.Op, *inode.Inode) []author.Author                 { return nil }
func (Nothing) Drop(*inode.Inode)                                              {}
func (Nothing) Capped(*inode.Inode)                                            {}
func (Nothing) LinksChanged(*inode.Inode)                                      {}
func (Nothing) Filter(*inode.Inode, *wire.Cap) bool                            { return false }
func (Nothing) End(*inode.Inode)                                               {}
func (Nothing) MayBeUnlinked(*inode.Inode) bool                                { return false }
func (Nothing) Join(*inode.Inode, bool)                                        {}
func (Nothing) Reset()                                                         {}

type noData struct{}

func (noData) Flush(*inode.Inode)      {}
func (noData) Drop(*inode.Inode) int64 { return 0 }

type noPages struct{ files *fileio.Files }

func (noPages) Opened(*inode.Handle)                               {}
func (noPages) Closed(*inode.Inode)                                {}
func (noPages) Filling(*inode.Inode)                               {}
func (noPages) WriteBack(*op.Op, *inode.Inode, extent.Range) error { return nil }

func (noPages) Bypass(_ *op.Op, _ *inode.Inode, _ extent.Range, change func() error) error {
	return change()
}

func (k noPages) Write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl fileio.WriteFlags) error {
	return k.files.WriteData(o, h, data, off, fl.Append)
}
