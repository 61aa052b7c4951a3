package mds

import (
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// errno is a Linux error number: what a reply carries.
type errno uint32

// The ones that operations answer with. parked is not an errno: the request waits and will
// run again from its top.
const (
	ok           errno = 0
	ePERM        errno = 1
	eNOENT       errno = 2
	eINTR        errno = 4
	eIO          errno = 5
	e2BIG        errno = 7
	eAGAIN       errno = 11
	eACCES       errno = 13
	eBUSY        errno = 16
	eEXIST       errno = 17
	eXDEV        errno = 18
	eNOTDIR      errno = 20
	eISDIR       errno = 21
	eINVAL       errno = 22
	eFBIG        errno = 27
	eNOSPC       errno = 28
	eROFS        errno = 30
	eMLINK       errno = 31
	eRANGE       errno = 34
	eDEADLK      errno = 35
	eNAMETOOLONG errno = 36
	eNOLCK       errno = 37
	eNOSYS       errno = 38
	eNOTEMPTY    errno = 39
	eNODATA      errno = 61
	eOVERFLOW    errno = 75
	eOPNOTSUPP   errno = 95
	eTIMEDOUT    errno = 110
	eSTALE       errno = 116

	parked     errno = 1 << 31
	resting    errno = 1<<31 + 1 // answered, but it keeps a lock (ES6): finish comes later
	redirected errno = 1<<31 + 2 // another rank owns what it names: request.to
)

// opDesc describes an operation. A request runs it from the top each time it is woken:
//
//	plan   looks the objects up, fetches what is missing (parked), names the locks
//	apply  with all locks held and the same lookups still true (no step lies between):
//	       checks, changes the cache, submits the entry, replies
//
// plan and apply return ok, an errno to answer with, or parked.
type opDesc struct {
	name  string
	plan  func(r *Rank, q *request) errno
	apply func(r *Rank, q *request) errno
}

// ops is the table of operations; each is described in its own file.
var ops [256]*opDesc

func init() {
	ops[wire.OpLookup] = &opLookup
	ops[wire.OpGetattr] = &opGetattr
	ops[wire.OpGetxattrs] = &opGetxattrs
	ops[wire.OpGetvxattr] = &opGetvxattr
	ops[wire.OpReaddir] = &opReaddir
	ops[wire.OpCreate] = &opCreate
	ops[wire.OpMkdir] = &opCreate
	ops[wire.OpMknod] = &opCreate
	ops[wire.OpSymlink] = &opCreate
	ops[wire.OpTmpfile] = &opTmpfile
	ops[wire.OpUnlink] = &opUnlink
	ops[wire.OpRmdir] = &opUnlink
	ops[wire.OpLink] = &opLink
	ops[wire.OpRename] = &opRename
	ops[wire.OpSetattr] = &opSetattr
	ops[wire.OpSetxattr] = &opSetxattr
	ops[wire.OpRmxattr] = &opSetxattr
	ops[wire.OpStatfs] = &opStatfs
	ops[opGiveBackNum] = &opGiveBack
	ops[opHandOverNum] = &opHandOver
	ops[opPartNum] = &opPart
	ops[opUniteNum] = &opUnite
	ops[opCedeNum] = &opCede
}

// request is one operation of a session on its way.
type request struct {
	*wire.Request
	sess *sessions.Session
	op   *opDesc
	set  locker.LockSet
	why  string // whom it waits for, for people

	began int64 // when it was taken; 0: its time was noted
	late  slowNote

	alive   bool
	woken   bool // by again
	inList  bool // in sess.parked …
	slot    int  // … there
	replied bool
	replay  bool // clientreplay: never answered early

	admitted bool // it has waited for room in the cache
	windowed bool // the inodes of its part of a listing were read
	listed   int  // entries that it was answered
	list     dirfrag.Listing

	// What plan found, for apply.
	in      *cache.Inode
	in2     *cache.Inode
	dn      *cache.Dentry
	dn2     *cache.Dentry
	home    *cache.Dentry
	rest    journal.Pos // what an early reply rests on besides its own entry
	sought  wire.Ino    // the number that is looked for in the index
	misses  int         // … how often in vain
	seen    wire.Rank   // … who has it, + 1
	pos     journal.Pos // its entry
	kept    errno       // why another rank does not give a directory back
	mapped  int64       // since when a newer map is waited for
	far     *wire.Far   // of a lookup: what it finds is another rank's
	to      wire.Rank   // who owns what it names, of one that is redirected …
	away    wire.Ino    // … or of which it names something more
	part    *wire.Frag  // … and it is about a part of the directory only
	again   bool        // it was done in a life before, and perhaps not told to all whom it concerns
	round   *round      // what other ranks say of a directory that they have parts of
	sums    *gathering  // what is on its way to the sums that it reads
	risen   []climb     // … and of the way up from what it is about
	pact    *pact       // several ranks do it together
	prep    *prep       // it is our part in another rank's pact
	since   int64       // when it was queued for a file lock
	queued  wire.Time   // … by the clock that ranks share
	place   uint64      // … its ticket
	told    bool        // … and its client knows it
	cancel  bool        // it was cancelled before it took over the place that it had at another rank
	wish    *wish       // of one of the rank's own
	strayed int8        // how often the name of a directory had left the rank that was to take it

	lock   lockRequest
	access requestAccess

	pinnedIn [8]*cache.Inode
	pinnedDn [8]*cache.Dentry
	nIn, nDn int
}

// request takes a request from the session's FIFO.
func (r *Rank) request(s *sessions.Session, m *wire.Request) {
	s.Done.Acknowledge(m.Oldest)
	if s.Done.Overfull() {
		r.sessions.Evict(s, "it does not say what it has heard of")
		return
	}
	r.counts.Requests++
	s.LastRequest = r.env.Now
	op := ops[m.Op]
	if op == nil || m.Op >= firstOwnOp {
		r.sessions.Send(s, 0, uint64(m.Tid), &wire.Reply{Tid: m.Tid, Errno: uint32(eNOSYS)})
		return
	}
	if m.Flags&(wire.ReqReplay|wire.ReqRetry) != 0 && m.Op.Mutates() {
		for _, p := range parkedOf(s) {
			if p.Tid == m.Tid {
				return // it is on its way already
			}
		}
		if ino, done := s.Done.Find(m.Tid); done {
			if !r.tellAgain(s, m, ino) {
				r.answerDone(s, m, ino)
			}
			return
		}
	}
	r.execute(s, m, false)
}

// execute makes a request of m and runs it. replay: it belongs to clientreplay.
func (r *Rank) execute(s *sessions.Session, m *wire.Request, replay bool) *request {
	for i := range m.Release {
		r.caps.OnUpdate(s, &m.Release[i]) // before the locks are taken, which saves a revoke
	}
	q := r.newRequest(s, m, replay)
	if !r.throttled(q) {
		r.run(q)
	}
	return q
}

// newRequest is m on its way, not run yet.
func (r *Rank) newRequest(s *sessions.Session, m *wire.Request, replay bool) *request {
	var q *request
	if n := len(r.freeReqs); n > 0 {
		q = r.freeReqs[n-1]
		r.freeReqs = r.freeReqs[:n-1]
	} else {
		q = &request{}
	}
	r.reqSeq++
	q.Request, q.sess, q.op, q.alive, q.replay = m, s, ops[m.Op], true, replay
	q.set.Owner = locker.Owner{Client: s.ID(), Req: r.reqSeq}
	q.set.User = q
	q.began = max(r.env.Now, 1)
	return q
}

// run drives q from its top until it is answered or parked.
func (r *Rank) run(q *request) {
	if !q.alive || q.replied { // gone, or answered and resting: it was woken twice
		return
	}
	if q.changed() {
		r.answerChanged(q)
		return
	}
	r.unpin(q)
	q.set.Begin()
	q.rest = 0
	if r.inQuiet(q) {
		r.parkFree(q, "sessions of before are silent: what they cache must not change yet")
		return
	}
	e := r.plan(q)
	if e == ok {
		if done, _ := q.set.Acquire(r.engine); !done {
			r.recheckLeases(q) // it may have left a queue for one that comes before
			r.park(q, "lock")
			return
		}
		if r.looksTooEarly(q) {
			return
		}
		e = r.change(q)
	}
	if e == resting {
		r.took(q)
		r.unpark(q) // answered: the end of its session does not end what it still does
		return
	}
	if e == parked {
		must.Holdf(q.inList, "%v parked without a reason", q.Op)
		return
	}
	if e != ok && q.again { // whoever has the directory now, and whatever stands against it: it was done
		r.answerDone(q.sess, q.Request, q.Ino)
		r.finish(q)
		return
	}
	if e == redirected {
		// It waits for what is under way: a client takes the other rank for the only one that it needs to
		// ask whether what it did to the inode is safe.
		r.sessions.Send(q.sess, r.log.End(), uint64(q.Tid), r.sendOn(q))
		r.counts.Redirects++
		r.finish(q)
		return
	}
	if e != ok {
		// A refusal shows state like any other answer: it rests on what it saw.
		must.Holdf(!q.replied, "%v answered twice", q.Op)
		r.sessions.Send(q.sess, q.rest, uint64(q.Tid), &wire.Reply{Tid: q.Tid, Errno: uint32(e)})
	}
	r.finish(q)
}

// finish ends q: locks and pins go.
func (r *Rank) finish(q *request) {
	r.took(q)
	q.keepLeases()
	q.set.Release(r.engine)
	r.recheckLeases(q)
	r.unpin(q)
	r.unpark(q)
	replay := q.replay
	set := q.set
	*q = request{}
	q.set = set // its slices are worth keeping
	r.freeReqs = append(r.freeReqs, q)
	if replay {
		r.replayed()
	}
}

// unpark takes q from its session's list of what waits.
func (r *Rank) unpark(q *request) {
	if !q.inList {
		return
	}
	q.inList = false
	l := q.sess.Parked
	must.Holdf(l[q.slot] == q, "%v: another request is in its slot", q.Op)
	last := l[len(l)-1].(*request) // takes its slot: a session may have very many that wait for locks
	l[q.slot], last.slot = last, q.slot
	l[len(l)-1] = nil
	q.sess.Parked = l[:len(l)-1]
}

// park notes that q waits; who wakes it runs it again from its top.
func (r *Rank) park(q *request, why string) errno {
	q.why = why
	if r.trace.On() {
		r.tracePark(q, why)
	}
	if !q.inList {
		r.counts.Parked++
		q.inList, q.slot = true, len(q.sess.Parked)
		q.sess.Parked = append(q.sess.Parked, q)
	}
	return parked
}

// parkFree is park for what is not a lock: nothing is held meanwhile.
func (r *Rank) parkFree(q *request, why string) errno {
	q.set.Release(r.engine)
	r.recheckLeases(q)
	return r.park(q, why)
}

// waker returns a function that runs q again in the next settle, once, if it still lives.
func (r *Rank) waker(q *request) func() {
	id := q.set.Owner.Req
	return func() {
		if q.alive && q.set.Owner.Req == id {
			r.again(q)
		}
	}
}

// again runs q in the next settle, once, however many wake it.
func (r *Rank) again(q *request) {
	if !q.woken {
		q.woken = true
		r.ready = append(r.ready, q)
	}
}

// killRequests ends everything a dead session waits for: nothing times out holding a lock.
func (r *Rank) killRequests(s *sessions.Session) {
	for len(s.Parked) > 0 {
		q := s.Parked[len(s.Parked)-1].(*request)
		if id := q.set.Owner.Req; r.flocking[id] == q {
			// Its place in the queue goes with it: a grant would look for a request that is no more.
			r.leftQueue(id)
			if in := q.in; in.File() != nil && in.File().Locks != nil {
				_, _, woken := in.File().Locks.Cancel(s.ID(), id, q.place)
				r.grantFileLocks(in, woken, 0)
				r.tidyFileLocks(in)
			}
		}
		if q.replay {
			q.replay = false
		}
		r.finish(q)
	}
}

// pinInode keeps in in the cache until q's run ends or starts again.
func (q *request) pinInode(in *cache.Inode) *cache.Inode {
	in.Pin()
	q.pinnedIn[q.nIn] = in
	q.nIn++
	return in
}

func (q *request) pinDentry(dn *cache.Dentry) *cache.Dentry {
	dn.Pin()
	q.pinnedDn[q.nDn] = dn
	q.nDn++
	return dn
}

// unpinLast lets go of the inode that was pinned last.
func (r *Rank) unpinLast(q *request) {
	q.nIn--
	r.cache.Unpin(q.pinnedIn[q.nIn])
	q.pinnedIn[q.nIn] = nil
}

func (r *Rank) unpin(q *request) {
	for i := range q.pinnedIn[:q.nIn] {
		r.cache.Unpin(q.pinnedIn[i])
		q.pinnedIn[i] = nil
	}
	for i := range q.pinnedDn[:q.nDn] {
		r.cache.UnpinDentry(q.pinnedDn[i])
		q.pinnedDn[i] = nil
	}
	q.nIn, q.nDn = 0, 0
}

// restOn makes the answer wait for what others did to dn (toward the asking session).
func (q *request) restOn(t *stamp.Object) { q.rest = max(q.rest, t.For(q.sess.ID())) }

// ---- what plans are made of ------------------------------------------------------------

// inodeOf is the inode that the request names by number.
func (r *Rank) inodeOf(q *request, ino wire.Ino) (*cache.Inode, errno) {
	in := r.cache.Inode(ino)
	if in == nil || in.IsStub() {
		return nil, r.absent(q, ino)
	}
	if up := subtree.RejoinedDir(r.cache, in); up != nil && q.replay {
		in = up // it was a part of its own when that was done first
	}
	if in.IsSystem() || in.Purging || in.IsFrag() && q.wish == nil {
		return nil, eSTALE // strays, links/ and fragments are not for clients
	}
	if x := r.subtrees.FrozenBy(in); x != nil {
		if e := r.inTransit(q, x); e != ok {
			return nil, e
		}
	}
	return q.pinInode(in), ok
}

// absent is what becomes of a request that names an inode that is not in the cache: another rank has it, or
// it is read. Its number comes from a file handle, from a time when it was ours, from a resent request.
func (r *Rank) absent(q *request, ino wire.Ino) errno {
	if m := r.subtrees.Get(ino); m != nil {
		switch m.State {
		case record.Importing:
			return r.undecided(q, m)
		case record.Exported:
			return r.elsewhere(q, ino, m.Rank)
		}
		return r.lookFor(q, ino)
	}
	giver := r.env.Allocator(ino)
	switch {
	case giver == wire.NoRank:
		return r.awaitMap(q)
	case giver != r.cfg.Rank && ino < wire.FirstFreeIno:
		return r.elsewhere(q, ino, giver)
	case q.sought == ino && q.seen > 0:
		at := q.seen - 1
		q.sought = 0 // asked again it is looked for again
		return r.elsewhere(q, ino, at)
	}
	return r.lookFor(q, ino)
}

// lookFor looks ino up in the index and runs q again when it is there, or is nowhere: then it is
// stale. An index line may lead to where the inode was while the line was on its way, so it
// takes two misses.
func (r *Rank) lookFor(q *request, ino wire.Ino) errno {
	if q.sought != ino {
		q.sought, q.misses, q.seen = ino, 0, 0
	}
	if q.misses == 2 || ino < wire.FirstFreeIno {
		return eSTALE
	}
	id, wake := q.set.Owner.Req, r.waker(q)
	r.locator.Locate(ino, func(p subtree.Place) {
		if p.Inode == nil && q.alive && q.set.Owner.Req == id && q.sought == ino {
			if p.Undecided != nil { // decided, it is looked for again
				p.Undecided.Wait(wake)
				q.why = whyArriving
				return
			}
			q.misses++
			q.seen = p.Rank + 1
		}
		wake()
	})
	return r.parkFree(q, "inode is being looked for by number")
}

// parkFor parks q until what it needs was read.
func (r *Rank) parkFor(q *request, wait dirfrag.Wait) errno {
	if e := r.admit(q); e != ok {
		return e
	}
	wait(r.waker(q))
	return r.parkFree(q, "directory is being read")
}

// complete is the dir of a directory, all of its names in the cache.
func (r *Rank) complete(q *request, in *cache.Inode) (*cache.Dir, errno) {
	d := r.cache.DirOf(in)
	if d.Complete() {
		return d, ok
	}
	if e := r.admit(q); e != ok {
		return nil, e
	}
	r.cache.Fetch(d)
	d.OnRead(r.waker(q))
	return nil, r.parkFree(q, "directory is being read")
}

// target is the inode that dn leads to; a remote one may have to be read from links/ first.
func (r *Rank) target(q *request, dn *cache.Dentry) (*cache.Inode, errno) {
	if dn.IsNull() {
		return nil, eNOENT
	}
	if dn.Inode() == nil {
		if dn.Kind() == record.Primary {
			if e := r.admit(q); e != ok {
				return nil, e
			}
			r.cache.LoadInode(dn, r.waker(q))
			return nil, r.parkFree(q, "inode is being read")
		}
		if dn.IsForeignDir() || dn.IsForeignFile() {
			return nil, eXDEV
		}
		in := r.cache.Inode(dn.Ino())
		if in == nil || in.IsStub() {
			d := r.cache.LinksDir(dn.Ino())
			if !d.Complete() {
				_, e := r.complete(q, d.Inode())
				return nil, e
			}
			if home := d.Lookup(cache.StrayName(dn.Ino())); home != nil && home.Kind() == record.Primary && home.Inode() == nil {
				r.cache.LoadInode(home, r.waker(q))
				return nil, r.parkFree(q, "inode is being read")
			}
			return nil, r.fileLeft(q, dn)
		}
		dn.Resolve(in)
	}
	return q.pinInode(dn.Inode()), ok
}
