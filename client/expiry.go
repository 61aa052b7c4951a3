package client

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Revalidator is a Namer that can also end the timeouts of names while their directory is locked.
// The lock's holder may be a request that waits at the rank for the very change that needs the
// names back.
type Revalidator interface {
	// Revalidate ends the timeouts of names. It gives up with an error when stop is closed.
	Revalidate(dir wire.Ino, names []string, stop <-chan struct{}) error
	// AwaitReply returns when the reply to a Caller's Request has been written.
	AwaitReply(request uint64)
}

// blockedAfter is how long a notification may take before the directory is taken to be locked.
const blockedAfter = time.Millisecond

// expireNames makes the kernel look names up again. It reports false if neither notifications nor
// revalidation got through, and it waited for the timeouts instead. The lock is not held.
func (c *Client) expireNames(n Namer, dir *Inode, names []string) bool {
	var notified atomic.Int64
	done, stop := make(chan struct{}, 2), make(chan struct{})
	defer close(stop)
	go func() {
		for _, name := range names {
			n.Name(dir.ino, name)
			notified.Add(1)
		}
		done <- struct{}{}
	}()
	timeout := time.NewTimer(time.Duration(timeoutOf(n)) + 10*time.Millisecond)
	defer timeout.Stop()
	check := time.NewTimer(blockedAfter)
	defer check.Stop()
	failed := make(chan error, 1)
	var cause error
	for seen := int64(0); ; {
		select {
		case <-done:
			return true
		case <-c.closed:
			return true
		case cause = <-failed:
			check.Reset(10 * blockedAfter) // the path may have been changing
		case <-timeout.C:
			c.log.Warn().Stringer("dir", dir.ino).Int("names", len(names)).AnErr("revalidation", cause).
				Msg("names expired by time: their directory is locked by a waiting request")
			return false
		case <-check.C:
			if now := notified.Load(); now > seen {
				seen = now
				check.Reset(blockedAfter)
			} else if r, ok := n.(Revalidator); ok {
				go func() {
					if err := c.revalidateNames(n, r, dir, names[now:], stop); err != nil {
						failed <- err
						return
					}
					done <- struct{}{}
				}()
			}
		}
	}
}

// ownRename is the latest rename of this mount into or out of a directory.
type ownRename struct {
	call    *call
	request uint64
	thread  uint32
	dirs    [2]*Inode
	names   [2]string
}

// expireSource ends the timeout of a name that is about to be renamed to another rank. The kernel
// would carry it to the new name (N5), for which that rank gives no lease. If both names seem to be
// on one rank, r is made conditional on that instead. It may drop the lock.
func (c *Client) expireSource(r *wire.Request, from, to *Inode) {
	switch {
	case !from.dirState().told.tracks(r.Name):
	case from.at != to.at || len(to.dirState().parts) > 0:
		c.expireName(from, r.Name)
	case r.Expect == nil:
		r.Expect = &wire.Expect{OneRank: true}
	default:
		r.Expect.OneRank = true
	}
}

func (c *Client) expireName(dir *Inode, name string) {
	c.expire(dir, func(n string) bool { return n == name })
}

// noteRename remembers a rename that was just sent.
func (c *Client) noteRename(k *Caller, r *wire.Request, cl *call) {
	from, to := c.directory(r.Ino), c.directory(r.NewDir)
	if now := c.now(); from == nil || to == nil || !from.trustsNames(now) && !to.trustsNames(now) {
		return
	}
	mv := &ownRename{cl, k.Request, k.PID, [2]*Inode{from, to}, [2]string{r.Name, r.NewName}}
	for _, d := range mv.dirs {
		d.dirState().told.rename = mv
		c.toldDirs[d] = struct{}{} // whose sweep forgets it
	}
}

// revalidateNames is not ordered against a rename by the directory's lock, as a notification is,
// and a rename carries a timeout from one name to the other (N5). So a rename that still waits
// loses the timeouts of both its names, and one that is answered is applied by the kernel first.
func (c *Client) revalidateNames(n Namer, r Revalidator, dir *Inode, names []string, stop <-chan struct{}) error {
	for {
		mv := c.lastRename(dir)
		if mv != nil && (slices.Contains(names, mv.names[0]) || slices.Contains(names, mv.names[1])) {
			for i := 0; i < len(mv.dirs) && !mv.call.ended(); i++ {
				if !c.awaitAnswers(n, mv.dirs[i], mv.names[i]) {
					continue
				}
				if err := r.Revalidate(mv.dirs[i].ino, mv.names[i:i+1], stop); err != nil {
					return err
				}
			}
			if mv.call.ended() {
				r.AwaitReply(mv.request)
				c.tookIn(n, dir.ino, []uint32{mv.thread})
			}
		}
		if err := r.Revalidate(dir.ino, names, stop); err != nil || mv == c.lastRename(dir) {
			return err
		}
	}
}

func (c *Client) lastRename(dir *Inode) *ownRename {
	c.mu.Lock()
	defer c.mu.Unlock()
	return dir.dir.told.rename
}

// awaitAnswers waits until the kernel has applied every timeout that was given for a name, and
// reports whether there is one.
func (c *Client) awaitAnswers(n Namer, dir *Inode, name string) bool {
	c.mu.Lock()
	t := &dir.dir.told
	t.expiring++
	for t.writing > 0 && c.unlockedWait(dir.changed.wait()) {
	}
	t.expiring--
	threads, timed := t.of(name), t.tracks(name)
	c.unlockFlush()
	c.tookIn(n, dir.ino, threads)
	return timed
}

// TrustedIno returns the inode that the kernel has under a name with a timeout, or 0.
func (c *Client) TrustedIno(dir wire.Ino, name string) wire.Ino {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.inodes[dir]
	if d == nil || d.dir == nil {
		return 0
	}
	return d.dir.told.inos[name]
}

// CachedAttr returns the last known attributes of an inode, without a timeout or a request.
func (c *Client) CachedAttr(ino wire.Ino) (Attr, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inodes[ino]
	if in == nil {
		return Attr{}, eSTALE
	}
	a := c.attrOf(in)
	a.TTL = 0
	return a, nil
}

// CachedEntry is CachedAttr with one more reference of the kernel. It returns ENOENT unless the
// kernel has the inode already, as a directory if and only if isDir.
func (c *Client) CachedEntry(ino wire.Ino, isDir bool) (Entry, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inodes[ino]
	if in == nil || in.nlookup == 0 || in.isDir() != isDir {
		return Entry{}, eNOENT
	}
	in.kernelRef()
	e := Entry{Ino: ino, Attr: c.attrOf(in)}
	e.Attr.TTL = 0
	return e, nil
}

// CachedXattr returns the last known value of an xattr, and whether it is sure to be current.
func (c *Client) CachedXattr(ino wire.Ino, name string) (value []byte, current bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inodes[ino]
	if in == nil {
		return nil, false, eSTALE
	}
	current = c.mayAttr(in, wire.MaskXattr) != NoRight
	for _, x := range in.xattrs {
		if x.Key == name {
			return x.Val, current, nil
		}
	}
	return nil, current, eNODATA
}

// bind records the inode behind a name that gets a timeout.
func (t *toldNames) bind(name string, ino wire.Ino) {
	if ino == 0 {
		delete(t.inos, name)
		return
	}
	if t.inos == nil {
		t.inos = map[string]wire.Ino{}
	}
	t.inos[name] = ino
}

// tracks reports whether a name has a timeout or is losing it.
func (t *toldNames) tracks(name string) bool { return t.until[name] != 0 || t.leaving[name] > 0 }

// rebind keeps the record of bind true when the kernel gets another inode for the name.
func (in *Inode) rebind(name string, ino wire.Ino) {
	if in.dir != nil && in.dir.told.tracks(name) {
		in.dir.told.bind(name, ino)
	}
}
