package kernelcache

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel learns of this mount's own change only when the calling thread applies the reply. Until
// then it shows other threads the old names and attributes, so no other host may see the new ones.
//
// The names cannot be expired beforehand, because the call holds their directory's lock (F5). So the
// rank keeps the request's locks for that long, or the client keeps the delegation.

// nextRequestWithin is how long a thread may take to end its hold by a further request, which saves a look
// at /proc.
const nextRequestWithin = 200 * time.Microsecond

// NeedsHold reports whether a change of a name in dir needs ReqHold.
func (c *Cache) NeedsHold(o *op.Op, r *wire.Request, dir *inode.Inode, name string) bool {
	if c.trustsNames(dir) && dir.Dir.Timeouts.Tracks(name) {
		return true
	}
	// Without a hold, a LOOKUP of the old name would wait for the rename and then fail. The kernel
	// would drop the dentry that has just moved, and detach the mounts below it (W2).
	movesDir := false
	if ino, _ := dir.Believes(name); c.notifier != nil && o.Thread && r.Op == wire.OpRename {
		c.inodes.Visit(o, ino, func(in *inode.Inode) { movesDir = in.IsDir() })
	}
	return movesDir
}

// Held ends the hold of o's call once its thread has applied the reply.
func (c *Cache) Held(o *op.Op, cl *request.Call) {
	requests, n, thread, unique := c.files.Requests, c.namer, o.PID, o.Request
	requests.BeginHold(thread, cl)
	if n == nil { // no name has a timeout
		requests.EndHold(thread, cl)
		return
	}
	time.AfterFunc(nextRequestWithin, func() {
		if !requests.Holds(thread, cl) {
			return
		}
		awaitReply(n, unique)
		n.TookIn([]uint32{thread}, wire.MaxChangeHold) // by then the timeouts are over anyway
		defer c.env.Begin(nil).End()
		requests.EndHold(thread, cl)
	})
}

func awaitReply(n Namer, unique uint64) {
	if r, ok := n.(Revalidator); ok {
		r.AwaitReply(unique)
	}
}

// awaitAsyncChanges precedes the return of a delegation that another host asks for.
func (c *Cache) awaitAsyncChanges(o *op.Op, dir *inode.Inode) {
	if dir.Dir == nil {
		return
	}
	for _, change := range dir.Dir.Unapplied.Take() {
		for _, ino := range change.Inodes {
			c.inodes.Visit(o, ino, func(in *inode.Inode) {
				if in.KernelTrustsAttrs() {
					c.VoidAttrs(o, in)
				}
			})
		}
		if n := c.namer; n != nil && change.Timed {
			o.Unlocked(func() {
				awaitReply(n, change.Request)
				n.TookIn([]uint32{change.Thread}, wire.MaxChangeHold)
			})
		}
	}
}
