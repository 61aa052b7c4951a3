// Package dormant lets a client read more files than it may hold caps on, without waiting for their
// rank; see docs/internals/data.md.
//
// While a client has Fc on a directory, the read delegation, no file in it changes. So when it gives
// back the caps on such a file, they only become dormant: it keeps the attributes, uses the caps again
// at the next lookup, and tells the rank afterwards.
package dormant

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	fileBytes = 400  // of memory, without name, xattrs and inline data
	dirBytes  = 2048 // with its inode
	maxWaking = 1024 // caps of which the ranks have yet to hear
	tickDirs  = 256  // are checked in one tick
	// askEvery limits how often a writer in a directory has to wait for this client.
	askEvery = int64(5 * time.Second)
	// idleAfter this long without use, a directory gives way to others.
	idleAfter = int64(10 * time.Minute)
	// unconfirmed is the id of a cap until the rank's reply brings the real one.
	unconfirmed = math.MaxUint64
)

// Caps has the dormant caps of one client.
type Caps struct {
	Live  *capability.Manager
	Limit int64 // of their memory; 0: there are none
	Woken atomic.Uint64

	waking atomic.Int32

	mu    lock.Leaf
	dirs  map[wire.Ino]*directory
	ring  chain.List[directory, *directory]
	bytes int64
}

// directory is one period of a read delegation. It has a reference to its inode.
type directory struct {
	in      *inode.Inode
	session *session.Session
	link    uint64
	age     dentry.Age
	usedAt  int64 // guarded by the inode's lock, like listed
	listed  bool

	files map[string]*wire.InodeStat
	bytes int64
	chain.Links[directory]
}

// lasts reports whether the period does. Fc comes back only on request, so no gap goes unnoticed.
func (d *directory) lasts() bool {
	in := d.in
	return in.Cap.Issued().Has(caps.FileShared|caps.FileCache) && in.At == d.session && in.At.LinkGen == d.link &&
		in.Age() == d.age && !in.HasParts()
}

// current returns the period that dir is in, or nil.
func (c *Caps) current(dir *inode.Inode) *directory {
	if c.Limit == 0 {
		return nil
	}
	c.mu.Lock()
	d := c.dirs[dir.Ino]
	c.mu.Unlock()
	if d != nil && !d.lasts() {
		c.end(d)
		return nil
	}
	return d
}

func (c *Caps) begin(dir *inode.Inode) {
	d := &directory{in: dir, session: dir.At, link: dir.At.LinkGen, age: dir.Age(), usedAt: c.Live.Env.Now(),
		files: map[string]*wire.InodeStat{}, bytes: dirBytes}
	if !d.lasts() || !dir.At.IsOpen() {
		return
	}
	dir.Ref()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dirs == nil {
		c.dirs = map[wire.Ino]*directory{}
	}
	c.dirs[dir.Ino], c.bytes = d, c.bytes+d.bytes
	c.ring.Add(d)
}

func (c *Caps) end(d *directory) {
	c.mu.Lock()
	delete(c.dirs, d.in.Ino)
	c.ring.Remove(d)
	c.bytes -= d.bytes
	c.mu.Unlock()
	d.in.Unref()
}

func (c *Caps) fits(bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes+bytes <= c.Limit
}

// Reading follows the open of a file in dir, and asks for the read delegation if that is missing.
func (c *Caps) Reading(dir *inode.Inode) {
	if c.Limit == 0 || dir.Dir == nil {
		return
	}
	now, next := c.Live.Env.Now(), &dir.Dir.AskReadAt
	if d := c.current(dir); d != nil {
		d.usedAt = now
		return
	}
	if now < *next || !dir.HasFs() || dir.Delegated() || dir.HasParts() || !dir.At.Speaks(wire.Level3) || !c.fits(dirBytes) {
		return
	}
	*next = math.MaxInt64
	dir.Go("read delegation", func(o *op.Op) {
		err := c.Live.Requests.Run(o, &wire.Request{Op: wire.OpGetattr, Ino: dir.Ino, Want: caps.FileCache})
		*next = c.Live.Env.Now() + askEvery
		if err != nil {
			c.Live.Env.Log.Debug().Err(err).Stringer("ino", dir.Ino).Msg("ask for a read delegation")
			return
		}
		c.begin(dir)
	})
}

// TakesListing reports, once in a period, that the caps on all files of dir could become dormant.
func (c *Caps) TakesListing(dir *inode.Inode) bool {
	d := c.current(dir)
	if d == nil || d.listed || !c.fits(int64(dir.Attr.Size)*fileBytes) {
		return false
	}
	d.listed = true
	return true
}

func memory(name string, st *wire.InodeStat) int64 {
	if st == nil {
		return 0
	}
	return int64(fileBytes + len(name) + len(st.InlineData) + xattr.Bytes(st.Xattrs))
}

// Retire precedes the release of a cap. Without room it keeps the files that it has: in a dataset that is
// read again and again, no others are worth more.
func (c *Caps) Retire(in *inode.Inode) {
	if c.Limit == 0 || in.ContentVersion() == 0 || !in.Knows(wire.MaskAll) || !in.Embedded || in.Clone || in.Unsettled() {
		return
	}
	at := in.Location()
	st := &wire.InodeStat{Ino: in.Ino, Valid: wire.MaskAll, Attr: in.Attr, TruncSeq: in.TruncSeq, TimeSeq: in.TimeSeq,
		HasXattrs: true, HasACL: in.HasACL, Xattrs: in.Xattrs, Flags: in.Flags, Realm: in.Quota.Realm(), Embedded: true,
		Ticket: c.Live.Inodes.Tickets.Of(in.Ino), InlineData: in.Inline.Data(), ContentVersion: in.Version}
	st.SetFileLayout(in.Layout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.dirs[at.Parent]; d != nil && d.age == at.Age && d.session == in.At {
		if more := memory(at.Name, st) - memory(at.Name, d.files[at.Name]); c.bytes+more <= c.Limit {
			d.files[at.Name], d.bytes, c.bytes = st, d.bytes+more, c.bytes+more
		}
	}
}

// Wake returns the file of a name, locked and with caps, or nil if it has no dormant ones.
func (c *Caps) Wake(o *op.Op, dir *inode.Inode, name string) *inode.Inode {
	d := c.current(dir)
	if d == nil || !dir.At.IsOpen() || c.Live.Env.Leaving || c.waking.Load() >= maxWaking {
		return nil
	}
	c.mu.Lock()
	kept := d.files[name]
	c.mu.Unlock()
	if kept == nil {
		return nil
	}
	in := c.Live.Inodes.LockBy(o, c.Live.Inodes.Ensure, kept.Ino)
	if c.current(dir) != d || !dir.Usable() || in.Cap.Revoking() {
		in.Reconsider()
		return nil
	}
	d.usedAt = c.Live.Env.Now()
	if in.Cap.ID() == 0 {
		st := *kept
		st.Cap = &wire.Cap{ID: unconfirmed, Pending: wire.DormantCaps, Inline: st.InlineData != nil}
		c.Live.ApplyStat(dir.At, in, &st)
		in.LocateAt(dir, name)
		c.announce(dir, name, in)
	}
	return in
}

// announce tells the rank of a woken cap, ahead of the answer to any revoke of the delegation.
func (c *Caps) announce(dir *inode.Inode, name string, in *inode.Inode) {
	requests := c.Live.Requests
	cl := requests.New(&wire.Request{Op: wire.OpLookup, Flags: wire.ReqAsync, Ino: dir.Ino, Name: name, GivenIno: in.Ino})
	requests.Start(cl, dir)
	c.waking.Add(1)
	c.Woken.Add(1)
	in.Go("wake caps", func(o *op.Op) {
		err := requests.Finish(o, cl)
		cl.Release()
		c.waking.Add(-1)
		if in.Cap.ID() != unconfirmed {
			return
		}
		// The session has lapsed or ended, or the file has left the path of its key.
		c.Live.Env.Log.Debug().Err(err).Stringer("ino", in.Ino).Msg("the rank has not confirmed a dormant cap")
		c.Live.Surrender(in)
		dir.Lock(o)
		if d := c.current(dir); d != nil {
			c.end(d)
		}
	})
}

// next returns the directories in turn, or nil if there is none.
func (c *Caps) next() (d *directory, of int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d = c.ring.First(); d != nil {
		c.ring.Remove(d)
		c.ring.Add(d)
	}
	return d, c.ring.Len()
}

// Tick frees what some directories no longer need.
func (c *Caps) Tick(o *op.Op, now int64) {
	for i := range tickDirs {
		d, of := c.next()
		if d == nil {
			return
		}
		mark := d.in.Lock(o)
		if c.current(d.in) == d && now-d.usedAt > idleAfter && !c.fits(c.Limit/8) {
			c.end(d)
		}
		o.Unlock(mark)
		if i+1 >= of {
			return
		}
	}
}

// Trim keeps at most n directories of a session, since each needs a cap. It runs exclusively.
func (c *Caps) Trim(s *session.Session, n int) {
	if len(c.dirs) <= n {
		return
	}
	for _, d := range c.dirs {
		if d.session == s {
			if n--; n < 0 {
				c.end(d)
			}
		}
	}
}
