// Package snapio adds snapshots and clones to a client's object operations. Writes get their file's
// Keep. What a clone lacks is read from its origins, and copied before its first change. A file in a
// snapshot is treated as a clone that has no objects of its own.
package snapio

import (
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Objecter reaches the OSDs.
type Objecter interface {
	Submit(wire.ObjectID, []wire.ObjOp, objecter.Options, func(objecter.Result, error))
}

// maxCopies limits the objects that are being copied, and so their memory.
const maxCopies = 8

// Files knows the cached files that have a Keep or origins. A nil Files ignores them.
type Files struct {
	tickets *ticket.Cache
	copies  chan struct{}
	copying singleflight.Group

	count atomic.Int64 // of byIno, so that a mount without snapshots takes no lock
	mu    sync.RWMutex
	byIno map[wire.Ino]file
}

type file struct {
	keep    *wire.Keep
	layout  wire.Layout
	origins []wire.Origin
}

// InSnapshot reports whether a number is one that the client has made for a snapshot or for .snap.
func InSnapshot(ino wire.Ino) bool { return ino&SnapshotBit != 0 }

// SnapshotBit is set in those, and in no inode number.
const SnapshotBit wire.Ino = 1 << 55

// New returns an empty set. tickets may be nil.
func New(tickets *ticket.Cache) *Files {
	return &Files{tickets: tickets, copies: make(chan struct{}, maxCopies), byIno: map[wire.Ino]file{}}
}

func (f *Files) unused() bool { return f == nil || f.count.Load() == 0 }

func (f *Files) change(ino wire.Ino, edit func(*file)) {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	x := f.byIno[ino]
	edit(&x)
	if x.keep == nil && x.origins == nil {
		delete(f.byIno, ino)
	} else {
		f.byIno[ino] = x
	}
	f.count.Store(int64(len(f.byIno)))
}

// SetKeep applies to the operations that are submitted from now on.
func (f *Files) SetKeep(ino wire.Ino, keep *wire.Keep) {
	f.change(ino, func(x *file) { x.keep = keep })
}

// SetOrigins does likewise.
func (f *Files) SetOrigins(ino wire.Ino, layout wire.Layout, origins []wire.Origin) {
	f.change(ino, func(x *file) {
		x.layout, x.origins = layout, origins
		for i, o := range origins {
			f.tickets.Put(ticketKey(ino, i), o.Ticket)
		}
	})
}

// ticketKey files an origin's ticket with those of the inodes, so that it is renewed with them.
func ticketKey(ino wire.Ino, origin int) wire.Ino { return ino | wire.Ino(origin+1)<<56 }

// Forget drops a file.
func (f *Files) Forget(ino wire.Ino) {
	if !f.unused() {
		f.change(ino, func(x *file) {
			for i := range x.origins {
				f.tickets.Forget(ticketKey(ino, i))
			}
			*x = file{}
		})
	}
}

// Submit runs an operation on a data object.
func (f *Files) Submit(osds Objecter, obj wire.ObjectID, ops []wire.ObjOp, opt objecter.Options, done func(objecter.Result, error)) {
	if f.unused() {
		osds.Submit(obj, ops, opt, done)
		return
	}
	ino, index, _ := wire.ParseDataObject(obj.Name)
	f.mu.RLock()
	x := f.byIno[ino]
	f.mu.RUnlock()
	mutates := slices.ContainsFunc(ops, func(op wire.ObjOp) bool { return op.Kind.Mutates() })
	if mutates {
		opt.Keep = x.keep
	}
	if x.origins == nil {
		osds.Submit(obj, ops, opt, done)
		return
	}
	c := &cloneOp{Files: f, file: x, osds: osds, ino: ino, index: index, obj: obj, ops: ops, opt: opt}
	switch {
	case ops[0].Kind == wire.ObjList:
		go func() { done(c.list()) }()
	case InSnapshot(ino):
		go func() { done(c.readOrigins(ops)) }()
	case c.provided(0, index) == 0:
		osds.Submit(obj, ops, opt, done)
	default:
		c.start(mutates, done)
	}
}
