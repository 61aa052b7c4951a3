package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// An asynchronous request is one whose early reply the client makes itself, from its cache and under
// a delegation. From then on it is kept and replayed like any other that is not durable.

const (
	maxUnsafeAsync = 2048 // of one session; further changes wait for the journal
	asyncBatch     = 256  // so many leave at once, without waiting for linger
)

// answeredAtOnce is the done channel of all asynchronous calls.
var answeredAtOnce = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// change runs a mutating request, asynchronously if it can.
func (c *Client) change(k *Caller, r *wire.Request) (*call, error) {
	if cl, err := c.tryAsync(k, r); cl != nil || err != nil {
		return cl, err
	}
	if r.Op.ChangesEntries() {
		if err := c.leaveDelegations(k, r); err != nil {
			return nil, err
		}
	}
	if r.Op == wire.OpUnlink || r.Op == wire.OpRmdir || r.Op == wire.OpRename {
		c.releaseLink(c.inodes[r.Ino], r)
	}
	return c.do(k, r)
}

// tryAsync returns nil if the rank must decide. It may drop the lock.
func (c *Client) tryAsync(k *Caller, r *wire.Request) (*call, error) {
	r.UID, r.GID, r.PID = k.UID, k.GID, k.PID
	for asks := 0; c.delegations.enabled && !c.succession.leaving && c.bugs == nil && c.denial.cause == nil; {
		p, ok := c.predict(r)
		if !ok {
			break
		}
		s, lacking := p.dir.at, p.undelegated()
		switch a := s.asyncState(); {
		case lacking != nil && (asks == 3 || !c.wantsDelegation(lacking)):
			return nil, nil
		case lacking == nil && makesInode(r.Op) && a.nextIno == a.end:
			if lacking = p.dir; asks == 3 {
				return nil, nil
			}
		case lacking == nil && a.unsafe < maxUnsafeAsync:
			return c.runAsync(k, r, p), nil
		case lacking == nil:
			k.why = reason{kind: waitSafe, rank: s.num}
			if err := c.await(k, s.safeWait.wait()); err != nil {
				return nil, err
			}
			continue
		}
		asks++
		c.ref(lacking)
		err := c.askDelegation(k, lacking)
		if c.unref(lacking); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func makesInode(op wire.Op) bool { return op >= wire.OpCreate && op <= wire.OpSymlink }

// leaveDelegations prepares a synchronous change of entries. Its rank would recall the delegations,
// and another rank could not find what the first has yet to hear of.
func (c *Client) leaveDelegations(k *Caller, r *wire.Request) error {
	named := [...]*Inode{c.inodes[r.Ino], c.inodes[r.NewDir], c.inodes[r.Other]}
	for _, in := range named {
		c.returnDelegation(in)
	}
	if other := named[2]; other != nil {
		c.returnDelegation(c.inodes[other.parent])
	}
	if len(c.sessions) == 1 || r.Op != wire.OpRename && r.Op != wire.OpLink {
		return nil
	}
	for _, in := range named {
		for in != nil && in.unanswered > 0 {
			k.why = reason{kind: waitSafe, rank: in.at.num, ino: in.ino}
			if err := c.await(k, in.changed.wait()); err != nil {
				return err
			}
		}
	}
	return nil
}

// runAsync queues the request and applies its outcome.
func (c *Client) runAsync(k *Caller, r *wire.Request, p prediction) *call {
	s, now := p.dir.at, wire.TimeOf(time.Now())
	r.Flags, r.Attr.Ctime = wire.ReqAsync, now
	if makesInode(r.Op) {
		if r.GivenIno = s.async.nextIno; createdType(r) == syscall.S_IFREG {
			r.Layout = new(p.dir.dir.delegation.layout)
		}
		if s.async.nextIno++; len(s.async.tickets) > 0 {
			c.tickets.learn(&wire.InodeStat{Ino: r.GivenIno, Ticket: s.async.tickets[0]})
			s.async.tickets = s.async.tickets[1:]
		}
	} else {
		r.GivenIno = p.in.ino
	}
	cl := &call{req: r, done: answeredAtOnce, async: true}
	urgent := s.needSend
	c.startOn(s, r.Ino, cl)
	if r.Op == wire.OpRename {
		c.noteRename(k, r, cl)
	}
	c.delegations.ops++
	s.async.unsafe++
	s.async.queue++
	s.needSend = urgent || s.async.queue >= asyncBatch
	s.flushSoon()
	sent := s.kept[len(s.kept)-1]
	sent.early, sent.turn = true, s.nextTurn()

	if c.applyPrediction(cl, &p, now); makesFile(r.Op) {
		cl.in.born = sent
	}
	for i, in := range [...]*Inode{p.dir, p.newDir, p.in, p.replaced} {
		if cl.awaits[i] = in; in != nil {
			c.ref(in)
			in.unanswered++
		}
	}
	c.moves++ // replies to earlier lookups and listings are outdated
	for _, dir := range [...]*Inode{p.dir, p.newDir} {
		if dir != nil {
			dir.dir.delegation.ops++
			if dir.dir.delegation.usedAt = c.now(); r.Op.ChangesEntries() {
				dir.moved = c.moves
			}
		}
	}
	return cl
}

// onAsyncReply notes that the rank has run an asynchronous request, if cl is one.
func (c *Client) onAsyncReply(cl *call, errno uint32) {
	for i, in := range cl.awaits {
		if in == nil {
			continue
		}
		if errno != 0 { // the cache shows a change that has not happened
			in.lose(eIO)
			in.voidShared(false)
			in.fresh &= wire.MaskFile
			if in.isDir() {
				in.fresh = 0
			}
		}
		if cl.awaits[i], in.unanswered = nil, in.unanswered-1; in.unanswered == 0 {
			in.changed.wake()
		}
		c.unref(in)
	}
	if cl.async && errno != 0 {
		c.log.Error().Stringer("op", cl.req.Op).Stringer("ino", cl.req.Ino).Str("name", cl.req.Name).
			Err(syscall.Errno(errno)).Msg("the rank refused a change that was reported as done")
	}
}

// endAsync notes that a request is durable or lost.
func (s *session) endAsync(k *kept) {
	if cl := k.call; cl != nil && cl.async {
		s.c.onAsyncReply(cl, 0)
		s.async.unsafe--
	}
}

// hideOutdated removes from a message the attributes that unanswered requests have changed since.
func (in *Inode) hideOutdated(st *wire.InodeStat) {
	if in.unanswered == 0 {
		return
	}
	if st.Valid, st.HasXattrs = st.Valid&wire.MaskFile, false; in.isDir() {
		st.Valid = 0
	}
	if in.quota.unlinked {
		st.Realm = wire.RealmUnlinked
	}
}

// retained returns the bits that an UPDATE keeps.
func (in *Inode) retained() caps.Bits {
	if in.delegated() {
		return in.cap.implemented | caps.FileExcl
	}
	return in.cap.implemented
}
