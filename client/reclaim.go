package client

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// reclaim finishes the work of evicted sessions through new ones, as far as no other client has used
// the inodes since (K3). Meanwhile the cache answers nothing and other requests are held back, so
// that no caller sees its own changes missing. Guarded by Client.mu.
type reclaim struct {
	c         *Client
	gen       uint64
	forgotten chan struct{} // closed when the kernel trusts nothing of the old sessions
	done      chan struct{}

	ranks     map[*session]*evictedSession
	files     map[*Inode]*strandedFile
	changes   []*strandedChange // in the order of each session
	held      []*call
	lostLocks bool
}

// evictedSession is what the rank has said about one.
type evictedSession struct {
	existed   bool // else nothing was sent
	answered  bool
	inherited bool
	applied   map[wire.Tid]wire.Ino
	flushes   []*kept
}

// strandedChange is a request that was not known to be durable.
type strandedChange struct {
	*kept
	rank    *evictedSession
	path    string
	inodes  [4]*Inode // as call.awaits
	settled bool
}

func (ch *strandedChange) applied() bool {
	_, ok := ch.rank.applied[ch.tid]
	return ok
}

// noteFence starts anew if an OSD has said that the instance of life gen is fenced. That news may
// come before the rank's, and what failed for it can be reclaimed.
func (c *Client) noteFence(gen uint64, err error) {
	if gen == c.gen && errors.Is(err, objecter.ErrBlocklisted) {
		c.log.Error().Stringer("instance", c.inst).Msg("this client was evicted and fenced: it starts anew")
		c.startAnew(true)
	}
}

// beginReclaim takes over all that the sessions have in progress. Without inherit it is lost.
func (c *Client) beginReclaim(inherit bool) *reclaim {
	r := &reclaim{c: c, gen: c.gen, forgotten: make(chan struct{}), done: make(chan struct{}),
		ranks: map[*session]*evictedSession{}, files: map[*Inode]*strandedFile{}}
	if old := c.reclaim; old != nil {
		old.loseRest()
		r.held = old.held
		old.end()
	}
	c.reclaim = r
	for _, in := range c.inodes {
		if f := c.strand(in); f != nil {
			r.files[in] = f
		}
	}
	for _, s := range c.sessions {
		if s.previous = (wire.Instance{}); inherit {
			s.previous = c.inst
		}
		r.ranks[s] = &evictedSession{existed: s.known, answered: !s.known || !inherit}
		r.takeRequests(s)
	}
	return r
}

func (r *reclaim) takeRequests(s *session) {
	c, rank := r.c, r.ranks[s]
	hold := func(cl *call) {
		if cl.savedUnlock = nil; cl.reclaims {
			cl.fail(ErrLost)
		} else {
			r.held = append(r.held, cl)
		}
	}
	for _, k := range s.kept {
		switch cl := k.call; {
		case k.dropped:
		case cl == nil:
			rank.flushes = append(rank.flushes, k)
		case !k.early && (cl.reclaims || !rank.existed):
			hold(cl)
		default:
			ch := &strandedChange{kept: k, rank: rank, inodes: cl.awaits, path: path.Join(c.pathHint(c.directory(cl.req.Ino)), cl.req.Name)}
			for _, in := range ch.inodes {
				if in != nil {
					c.ref(in)
				}
			}
			if !k.early && cl.progress != nil {
				cl.progress.Stage = mountstate.Uncertain
			}
			r.changes = append(r.changes, ch)
			c.redone(k)
			s.endAsync(k)
		}
	}
	for _, tid := range s.readTids() {
		hold(s.reads[tid])
	}
	s.kept = nil
	clear(s.reads)
	s.safeWait.wake()
}

func (cl *call) fail(err error) {
	cl.err = err
	close(cl.done)
}

// opened takes the answer of the rank of s. r may be nil.
func (r *reclaim) opened(s *session, m *wire.SessionOpened) {
	if r == nil || r.ranks[s] == nil || r.ranks[s].answered {
		return
	}
	rank := r.ranks[s]
	rank.answered, rank.inherited, rank.applied = true, m.Inherited, map[wire.Tid]wire.Ino{}
	for _, a := range m.Applied {
		rank.applied[a.Tid] = a.Ino
	}
}

func (r *reclaim) over() bool { return r.c.reclaim != r }

// run begins with the inodes whose attributes the kernel may trust.
func (r *reclaim) run(trusted []*Inode) {
	c := r.c
	c.mu.Lock()
	defer c.unlockFlush()
	r.forget(trusted)
	close(r.forgotten)
	if r.awaitRanks(); r.over() {
		return
	}
	r.takeFlushes()
	for _, ch := range r.changes {
		if ch.early && !r.over() {
			ch.settled = ch.applied() || r.replay(ch)
		}
	}
	r.restoreFiles()
	if r.over() {
		return
	}
	r.loseRest()
	r.end()
	for _, cl := range r.held {
		r.restart(cl)
	}
}

// forget ends the kernel's timeouts, which the ranks would otherwise wait out (K2).
func (r *reclaim) forget(trusted []*Inode) {
	c := r.c
	slices.SortFunc(trusted, func(a, b *Inode) int { return cmp.Compare(a.ino, b.ino) })
	for _, in := range trusted {
		if c.notifier != nil {
			c.voidAttrs(in)
		}
	}
	for _, dir := range slices.Collect(maps.Keys(c.toldDirs)) {
		c.expire(dir, nil)
	}
}

// awaitRanks waits for those that may have a part of the work.
func (r *reclaim) awaitRanks() {
	c, needed := r.c, map[*evictedSession]bool{}
	for in := range r.files {
		needed[r.ranks[in.at]] = true
	}
	for _, ch := range r.changes {
		needed[ch.rank] = true
	}
	for s, rank := range r.ranks {
		for needed[rank] && !rank.answered && !r.over() {
			changed, opened := c.cfg.Cluster.Changed(), s.sess.wait()
			if s.gone() {
				break
			}
			c.unlockFlush()
			select {
			case <-changed:
			case <-opened:
			case <-c.closed:
				c.mu.Lock()
				return
			}
			c.mu.Lock()
		}
	}
}

func (r *reclaim) takeFlushes() {
	for _, rank := range r.ranks {
		for _, k := range rank.flushes {
			if _, applied := rank.applied[k.tid]; !applied && r.files[k.in] != nil {
				r.files[k.in].addFlush(k.flush)
			}
		}
		rank.flushes = nil
	}
}

// ask runs a request of the reclaim itself. If it succeeds, then is called before any later message
// is handled.
func (r *reclaim) ask(req *wire.Request, then func()) error {
	c := r.c
	s, ino := c.route(req)
	if r.over() || r.ranks[s] == nil || !r.ranks[s].inherited {
		return ErrLost
	}
	cl := &call{req: req, done: make(chan struct{}), gone: req.Op != wire.OpSetlk, reclaims: true, then: then}
	c.startOn(s, ino, cl)
	return c.finish(&Caller{Op: "reclaim", Ino: req.Ino}, cl)
}

// replay repeats an asynchronous request on the inodes that it was completed on.
func (r *reclaim) replay(ch *strandedChange) bool {
	req, in, replaced := *ch.call.req, ch.inodes[2], ch.inodes[3]
	if in == nil { // the rank had answered it, and its successor has lost it
		return false
	}
	req.Flags, req.Expect = wire.ReqReclaim, nil
	switch req.Op {
	case wire.OpCreate:
		req.Want, req.OpenFlags = 0, req.OpenFlags|syscall.O_EXCL
	case wire.OpUnlink, wire.OpRmdir:
		req.Expect = &wire.Expect{Name: &in.ino}
	case wire.OpRename:
		req.Expect = &wire.Expect{Name: &in.ino, NewName: new(wire.Ino)}
		if replaced != nil {
			*req.Expect.NewName = replaced.ino
			if !r.restore(r.files[in]) || r.c.settleData(&Caller{Op: "reclaim", Ino: in.ino}, in) != nil ||
				r.c.losses.takeUnreported(in) != nil {
				return false
			}
		}
	}
	return r.ask(&req, nil) == nil
}

func (r *reclaim) restoreFiles() {
	const parallel = 32
	c, queue := r.c, slices.Collect(maps.Values(r.files))
	var wg sync.WaitGroup
	for range min(parallel, len(queue)) {
		wg.Go(func() {
			c.mu.Lock()
			defer c.unlockFlush()
			for len(queue) > 0 {
				f := queue[0]
				queue = queue[1:]
				r.restore(f)
			}
		})
	}
	c.unlockFlush()
	wg.Wait()
	c.mu.Lock()
}

// loseRest reports all that has not been reclaimed, and decides on the unanswered changes.
func (r *reclaim) loseRest() {
	c := r.c
	r.takeFlushes()
	emptied := map[string]bool{}
	for _, f := range r.files {
		if r.lose(f); f.lost && !f.deleted {
			emptied[f.path] = true
		}
	}
	var again []*call
	for _, ch := range r.changes {
		switch cl := ch.call; {
		case ch.early && (ch.settled || ch.applied()):
		case ch.early:
			c.changeLost(cl.req, ch.path)
		case ch.applied():
			cl.s.complete(cl, appliedReply(cl, ch.rank.applied[ch.tid]))
		case ch.rank.inherited && !r.lostLocks && (cl.req.Op != wire.OpRename || !emptied[ch.path]):
			again = append(again, cl)
		default:
			cl.fail(ErrLost)
		}
	}
	r.held = append(again, r.held...)
}

// changeLost makes the next fsync of what req has changed fail.
func (c *Client) changeLost(req *wire.Request, path string) {
	for _, ino := range []wire.Ino{req.Ino, req.NewDir, req.GivenIno} {
		if in := c.directory(ino); in != nil {
			in.lose(ErrLost)
		}
	}
	c.wb.losses, c.wb.lossWhat = c.wb.losses+1, ErrLost
	c.losses.add(Loss{Path: path, What: req.Op.String()}, ErrLost)
	c.log.Error().Stringer("op", req.Op).Str("file", path).Msg("evicted: a change is lost")
}

// appliedReply stands in for the lost reply to a change of ino.
func appliedReply(cl *call, ino wire.Ino) *wire.Reply {
	m := &wire.Reply{Tid: cl.req.Tid}
	if op := cl.req.Op; makesInode(op) || op == wire.OpTmpfile || op == wire.OpLink {
		m.Far = &wire.Far{Ino: ino, Rank: cl.s.num, Type: createdType(cl.req)}
	}
	return m
}

func (r *reclaim) end() {
	c := r.c
	c.reclaim = nil
	for in := range r.files {
		in.save()
		c.unref(in)
	}
	for _, ch := range r.changes {
		for _, in := range ch.inodes {
			if in != nil {
				c.unref(in)
			}
		}
	}
	if state := c.succession.state; state != nil {
		state.Fenced = false
	}
	close(r.done)
	c.wakeAll()
}

func (r *reclaim) restart(cl *call) {
	c, req := r.c, cl.req
	if in := c.inodes[req.Ino]; req.Op == wire.OpSetlk && req.Lock.Type != wire.LockUnlock && in != nil && in.lostGen == r.gen {
		cl.fail(ErrLost)
	} else if cl.undo { // a signal has ended this wait for a lock, and no rank has it any more
		cl.reply = &wire.Reply{Errno: uint32(syscall.EINTR)}
		c.lockReplied(cl)
		close(cl.done)
	} else if cl.s.gone() {
		c.startOn(c.rank0, req.Ino, cl)
	} else {
		c.startOn(cl.s, req.Ino, cl)
	}
}

// stranded returns what is being reclaimed of in, or nil.
func (in *Inode) stranded() *strandedFile {
	if r := in.c.reclaim; r != nil {
		return r.files[in]
	}
	return nil
}

func (c *Client) awaitReclaim(k *Caller) error {
	for c.reclaim != nil {
		k.why = reason{kind: waitSafe}
		if err := c.await(k, c.reclaim.done); err != nil {
			return err
		}
	}
	return nil
}

// acrossEvictions runs a wait for durability again if an eviction has taken away what it waited for.
func (c *Client) acrossEvictions(k *Caller, wait func() error) error {
	for {
		if err := c.awaitReclaim(k); err != nil {
			return err
		}
		gen := c.gen
		if err := wait(); err != nil || gen == c.gen {
			return err
		}
	}
}
