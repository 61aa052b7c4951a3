package kernelcache

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// Every name that the kernel may trust rests on Fs of its directory or on a lease. Before that is given
// up, the kernel must have forgotten the name, or its timeout must have ended.
//
//	LOOKUP ── covered? calm? ──▶ reply with a timeout ──▶ written ──▶ applied by its thread
//	REVOKE ── no more timeouts ─▶ all replies applied ─▶ expire each name ─▶ acknowledge
//
// An expiry has two gaps. It does not wait for a reply that is on its way to a LOOKUP, which would then
// set its timeout afterwards (N3). So the threads are watched until they have moved on. And it blocks
// while a request of this mount waits in the directory (N4, F5), perhaps for the very acknowledgement.
// The names are then revalidated, which takes no lock. Should that fail too, their timeouts are waited
// for, which is why those are short. NOTIFY_INC_EPOCH has neither gap, but it detaches mounts (N2).

// blockedAfter is how long a notification may take before the directory is taken to be locked.
const blockedAfter = time.Millisecond

func timeoutOf(n Namer) int64 {
	if n.Always() {
		return timeouts.Timeout / 10
	}
	return timeouts.Timeout
}

// kernelShare is how much of a timeout the kernel is given. The kernel starts it only when the thread
// runs again, and trusts the name for up to two more ticks (N11). Whoever waits out a timeout, such as a
// rank with a hold, relies on the name being gone by then.
func kernelShare(timeout int64) int64 {
	const twoTicks = 20 * int64(time.Millisecond) // at the lowest CONFIG_HZ
	return timeout - max(timeout/10, twoTicks)
}

// give gives a covered name a timeout, if it may have one, and returns that. in is nil for an absent
// name. With several ranks many hosts use the directory, and the kernel would have to forget all the time.
func (c *Cache) give(o *op.Op, dir *inode.Inode, name string, in *inode.Inode, now int64) int64 {
	mountGives := c.namer != nil && c.env.Wrong == 0 && !c.env.Leaving
	coverLasts := !dir.Cap.Revoking() && dir.At.IsOpen() && !dir.HasParts()
	if !mountGives || !coverLasts || o.PID == 0 || name == ".." || c.mayBeBorder(dir) {
		return 0
	}
	t, ttl := &dir.Dir.Timeouts, min(timeoutOf(c.namer), dir.At.KernelTimeout(now))
	if !t.Steady() || kernelShare(ttl) <= 0 || !t.HasRoom(name, o.PID) ||
		!c.namer.Always() && !t.Calm(now, in != nil && in.IsDir()) {
		return 0
	}
	var ino wire.Ino
	if in != nil {
		ino = in.Ino
	}
	t.Give(name, ino, now+ttl)
	return kernelShare(ttl)
}

// answer notes that a reply with timeouts is about to be written. Written must follow.
func (c *Cache) answer(o *op.Op, dir *inode.Inode, name string, now int64) {
	if state := c.env.State; state != nil {
		for old, until := int64(0), now+timeouts.Timeout; old < until && !atomic.CompareAndSwapInt64(&state.NamesUntil, old, until); {
			old = atomic.LoadInt64(&state.NamesUntil)
		}
	}
	dir.Dir.Timeouts.Answer(o.PID, name, c.replies.Add(1), now+timeoutOf(c.namer))
	dir.Dir.Timeouts.BeginWrite()
	c.inodes.Timed.Add(dir)
	dir.Ref()
}

// Trust gives the entry of a covered name a timeout, if it may have one.
func (c *Cache) Trust(o *op.Op, dir *inode.Inode, name string, in *inode.Inode, e *inode.Entry) {
	now := c.env.Now()
	ttl := c.give(o, dir, name, in, now)
	if ttl == 0 {
		return
	}
	inode.Trust(e, ttl, now)
	c.answer(o, dir, name, now)
	// The attributes of a file that is new to the kernel get one too, which saves a GETATTR before its stat or open.
	if in != nil && !in.IsDir() && in.Kernel.Lookups() == 1 && in.Kernel.ShowIn(dir) {
		e.Attr = in.Show()
	}
}

// TrustRow is Trust for a row of a listing. *at is when the reply's first timeout was computed, or 0.
func (c *Cache) TrustRow(o *op.Op, dir *inode.Inode, name string, in *inode.Inode, at *int64) time.Duration {
	now := c.env.Now()
	ttl := c.give(o, dir, name, in, now)
	if ttl > 0 && *at == 0 {
		*at = now
		c.answer(o, dir, timeouts.Listing, now)
	}
	if ttl > 0 {
		in.Kernel.ShowIn(dir)
	}
	return time.Duration(ttl)
}

// Written ends a reply with timeouts. If it was written late, its names are expired (B6).
func (c *Cache) Written(dir *inode.Inode, late bool, names ...string) {
	if dir.Dir.Timeouts.EndWrite() {
		dir.Changed.Wake()
	}
	if n := c.namer; late && n != nil {
		go func() {
			for _, name := range names {
				n.Name(dir.Ino, name)
			}
		}()
	}
	dir.Unref()
}

func (c *Cache) trustsNames(dir *inode.Inode) bool {
	return c.namer != nil && dir.Dir != nil && dir.Dir.Timeouts.Active(c.env.Now())
}

func (c *Cache) unleased(dir *inode.Inode) func(string) bool {
	now := c.env.Now()
	return func(name string) bool { return !dir.Dir.Names.Leased(name, now) }
}

// hasUnleasedNames reports whether the kernel may trust a name that no lease covers.
func (c *Cache) hasUnleasedNames(dir *inode.Inode) bool {
	if !c.trustsNames(dir) {
		return false
	}
	unleased := c.unleased(dir)
	for name := range dir.Dir.Timeouts.Trusted(c.env.Now()) {
		if unleased(name) {
			return true
		}
	}
	return dir.Dir.Timeouts.Leaving(unleased)
}

// leaseNames makes it rare that a revoke of Fs has to wait for the kernel. The names that it trusts are
// kept under leases, which the update asks for. From then on only a change of these very names has to ask.
func (c *Cache) leaseNames(dir *inode.Inode) {
	if !c.trustsNames(dir) || dir.Cap.Pending() == 0 || !dir.At.IsOpen() || !dir.Usable() || dir.Dir.Shared {
		return
	}
	d := dir.Dir
	for name := range d.Timeouts.Trusted(c.env.Now()) {
		if !d.RequestLease(name, dir.At.Valid) {
			return
		}
	}
}

// withoutNewTimeouts runs f once all replies with timeouts are written, and no other expiry has a name
// in hand that passes. dir gives no timeout meanwhile. pass may be nil.
func (c *Cache) withoutNewTimeouts(o *op.Op, dir *inode.Inode, pass func(string) bool, f func(*timeouts.Names)) {
	t := &dir.AsDir().Timeouts
	t.Suspend()
	dir.Ref()
	defer dir.Unref()
	defer t.Resume()
	for t.Writing() || pass != nil && t.Leaving(pass) {
		if !o.Await(dir.Changed.Next()) {
			return
		}
	}
	f(t)
}

// Expire makes the kernel forget names of dir, or waits until their timeouts have ended.
func (c *Cache) Expire(o *op.Op, dir *inode.Inode, pass func(name string) bool) {
	n := c.namer
	if n == nil {
		return
	}
	c.withoutNewTimeouts(o, dir, pass, func(t *timeouts.Names) {
		names, threads := t.BeginExpiry(c.env.Now(), pass)
		if len(names) == 0 {
			return
		}
		expired := false
		o.Unlocked(func() {
			c.awaitThreads(n, dir.Ino, threads)
			expired = c.expireNames(n, dir, names)
		})
		t.EndExpiry(names, threads, c.env.Now()+timeoutOf(n))
		dir.Changed.Wake()
		if !expired {
			t.Stalled(c.env.Now())
		}
	})
}

// awaitThreads waits until threads have applied their replies, however long that takes. A rank that waits
// too long for the acknowledgement evicts the client, which is still better than a wrong name.
func (c *Cache) awaitThreads(n Namer, dir wire.Ino, threads []uint32) {
	for logged := false; ; logged = true {
		if threads = n.TookIn(threads, time.Second); len(threads) == 0 || op.Fired(c.env.Closed) {
			return
		}
		if !logged {
			c.env.Log.Warn().Stringer("dir", dir).Uints32("threads", threads).
				Msg("a name cannot be given back yet: these threads were told of it, and get no processor to go on with")
		}
	}
}

// expireNames runs without locks. It reports false if neither notifications nor revalidation got
// through, and it waited for the timeouts instead.
func (c *Cache) expireNames(n Namer, dir *inode.Inode, names []string) bool {
	var notified atomic.Int64
	done, stop, failed := make(chan struct{}, 2), make(chan struct{}), make(chan error, 1)
	defer close(stop)
	go func() {
		for _, name := range names {
			n.Name(dir.Ino, name)
			notified.Add(1)
		}
		done <- struct{}{}
	}()
	timeout, check := time.After(time.Duration(timeoutOf(n))+10*time.Millisecond), time.After(blockedAfter)
	var cause error
	for seen, slow := int64(0), false; ; {
		select {
		case <-done:
			return true
		case <-c.env.Closed:
			return true
		case cause = <-failed:
			check = time.After(10 * blockedAfter) // the path may have been changing
		case <-timeout:
			c.env.Log.Warn().Stringer("dir", dir.Ino).Int("names", len(names)).AnErr("revalidation", cause).
				Msg("names expired by time: their directory is locked by a waiting request")
			return false
		case <-check:
			if !slow {
				slow = true
				c.env.SlowExpiries.Add(1)
				defer c.env.SlowExpiries.Add(-1)
			}
			if now := notified.Load(); now > seen {
				seen, check = now, time.After(blockedAfter)
			} else if r, ok := n.(Revalidator); ok {
				go func() {
					if err := c.revalidate(n, r, dir, names[now:], stop); err != nil {
						failed <- err
					} else {
						done <- struct{}{}
					}
				}()
			}
		}
	}
}

// Renaming remembers a rename that was just sent.
func (c *Cache) Renaming(o *op.Op, cl *request.Call, from, to *inode.Inode) {
	if from == nil || to == nil || !c.trustsNames(from) && !c.trustsNames(to) {
		return
	}
	mv := &timeouts.Rename{Answered: func() bool { return op.Fired(cl.Done) }, Request: o.Request, Thread: o.PID,
		Dirs: [2]wire.Ino{from.Ino, to.Ino}, Names: [2]string{cl.Req.Name, cl.Req.NewName}}
	for _, dir := range [...]*inode.Inode{from, to} {
		dir.AsDir().Timeouts.Renaming(mv)
		c.inodes.Timed.Add(dir) // whose sweep forgets it
	}
}

// revalidate is not ordered against a rename by the directory's lock, as a notification is, and a rename
// carries a timeout from one name to the other (N5). So a rename that still waits loses the timeouts of
// both its names, and one that is answered is applied by the kernel first.
func (c *Cache) revalidate(n Namer, r Revalidator, dir *inode.Inode, names []string, stop <-chan struct{}) error {
	lastRename := func() (mv *timeouts.Rename) {
		dir.Run("", func(*op.Op) { mv = dir.Dir.Timeouts.LastRename() })
		return mv
	}
	for {
		mv := lastRename()
		if mv != nil && (slices.Contains(names, mv.Names[0]) || slices.Contains(names, mv.Names[1])) {
			for i := 0; i < len(mv.Dirs) && !mv.Answered(); i++ {
				if !c.awaitReplies(n, mv.Dirs[i], mv.Names[i]) {
					continue
				}
				if err := r.Revalidate(mv.Dirs[i], mv.Names[i:i+1], stop); err != nil {
					return err
				}
			}
			if mv.Answered() {
				r.AwaitReply(mv.Request)
				c.awaitThreads(n, dir.Ino, []uint32{mv.Thread})
			}
		}
		if err := r.Revalidate(dir.Ino, names, stop); err != nil || mv == lastRename() {
			return err
		}
	}
}

// awaitReplies waits until the kernel has applied every timeout of a name, and reports whether it has one.
func (c *Cache) awaitReplies(n Namer, ino wire.Ino, name string) (timed bool) {
	var threads []uint32
	o := c.env.Begin(nil)
	c.inodes.Visit(o, ino, func(dir *inode.Inode) {
		c.withoutNewTimeouts(o, dir, nil, func(t *timeouts.Names) { threads, timed = t.Threads(timeouts.Only(name)), t.Tracks(name) })
	})
	o.End()
	c.awaitThreads(n, ino, threads)
	return timed
}

// GiveUpLease calls ack once the kernel has forgotten a name whose lease is revoked.
func (c *Cache) GiveUpLease(dir *inode.Inode, name string, ack func()) {
	if c.namer == nil || !dir.Dir.Timeouts.Tracks(name) {
		ack()
		return
	}
	dir.Go("", func(o *op.Op) {
		c.Expire(o, dir, timeouts.Only(name))
		dir.Dir.Names.Unlease(name) // a revoke of Fs may have kept the name under this very lease
		ack()
	})
}

// ExpireLeased ends the kernel's trust in the names that only leases or holds cover. The next holder of
// the rank will not know of those.
func (c *Cache) ExpireLeased(o *op.Op) {
	done := c.expireEach(o, func(dir *inode.Inode) func(string) bool {
		if !dir.HasFs() {
			return timeouts.Any
		}
		return func(name string) bool { return !dir.Dir.Names.UnderFs(name) || dir.MayHaveChanged(name) }
	})
	o.Unlocked(done.Wait)
}

func (c *Cache) expireEach(o *op.Op, which func(*inode.Inode) func(string) bool) *sync.WaitGroup {
	var done sync.WaitGroup
	for dir := range c.inodes.Timed.Each(o) {
		if c.trustsNames(dir) {
			done.Add(1)
			dir.Go("", func(o *op.Op) {
				defer done.Done()
				c.Expire(o, dir, which(dir))
			})
		}
	}
	return &done
}

// Tick looks which threads have applied their replies, and forgets the timeouts that have ended.
func (c *Cache) Tick(o *op.Op) {
	n, pending := c.namer, map[*inode.Inode]map[uint32]timeouts.Reply{}
	if n == nil {
		return
	}
	var threads []uint32
	for dir := range c.inodes.Timed.Each(o) {
		if t := &dir.Dir.Timeouts; !t.Writing() { // otherwise a thread may sleep because it waits for the reply
			pending[dir] = maps.Collect(t.Pending())
			threads = slices.AppendSeq(threads, maps.Keys(pending[dir]))
		}
	}
	slices.Sort(threads)
	if len(threads) > 0 {
		o.Unlocked(func() { threads = n.TookIn(slices.Compact(threads), 0) })
	}
	for dir := range c.inodes.Timed.Each(o) {
		now := c.env.Now()
		for thread, r := range pending[dir] {
			if !slices.Contains(threads, thread) {
				dir.Dir.Timeouts.Applied(thread, r, now+timeoutOf(n))
			}
		}
		if dir.Dir.Timeouts.Sweep(now) {
			c.inodes.Timed.Remove(dir)
		}
	}
}
