package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// File locks below a directory that is handed over (docs/internals/ranks.md). They are in no journal; their clients know
// them, and declare them to a rank that comes back (reclaim.go). So before anything is offered every client
// that holds or awaits a lock there tells the rank to come (LocksComing): whichever side dies now, the lock is
// declared to the one that owns the file in the end. Tables stand still from the freeze to the commit.
//
// Who waits for a lock is sent on like any request. Its place is kept at the other rank, by its ticket: a
// waiter without a request, which that one takes over when it comes, or which finds its turn come.

// lockerState is what an export knows of file locks below.
type lockerState struct {
	files   []*cache.Inode // with locks: their tables stand still
	who     []uint64       // sessions that have them
	cancels []lockCancel
}

// lockCancel came while the table stood still.
type lockCancel struct {
	s *sessions.Session
	m *wire.LockCancel
}

// holdLocks stops the tables of list, and lets the clients tell the other rank. It is refused while somebody
// who has a lock there is being fenced.
func (r *Rank) holdLocks(x *export, list []*cache.Inode) errno.Code {
	l := &x.lockers
	inos := map[uint64][]wire.Ino{}
	for _, in := range list {
		if in.File() == nil || in.File().Locks == nil {
			continue
		}
		for _, c := range in.File().Locks.Clients() {
			if s := r.sessions.Get(c); s == nil || !s.Alive() {
				return eBUSY
			}
			inos[c] = append(inos[c], in.Ino())
		}
		l.files = append(l.files, in)
	}
	for _, in := range l.files {
		in.File().Locks.Hold(true)
		r.tellPlacesOf(in)
	}
	for _, s := range r.sessions.All() {
		if list := inos[s.ID()]; list != nil {
			l.who = append(l.who, s.ID())
			r.sessions.Send(s, 0, 0, &wire.LocksLeave{Dir: x.Root.Ino(), Attempt: x.attempt, To: x.To, Inos: list})
		}
	}
	return ok
}

// tellPlacesOf tells all who wait for a lock on in their places, now.
func (r *Rank) tellPlacesOf(in *cache.Inode) {
	for _, flock := range []bool{false, true} {
		for _, w := range in.File().Locks.Waiting(flock) {
			if q := r.flocking[w.Req]; q != nil && !ext(q).told {
				ext(q).told = true
				r.sessions.Send(q.Session, 0, 0, &wire.LockQueued{Tid: q.Tid, Ticket: ext(q).place})
			}
		}
	}
}

// freeLocks lets tables go on: their files stay.
func (r *Rank) freeLocks(x *export) {
	l := x.lockers
	x.lockers = lockerState{}
	for _, in := range l.files {
		r.release(in)
	}
	for _, c := range l.cancels {
		if c.s.Alive() {
			r.onLockCancel(c.s, c.m)
		}
	}
}

// freeTable is freeLocks for a file that is not below the directory any more.
func (r *Rank) freeTable(x *export, in *cache.Inode) {
	l := &x.lockers
	i := slices.Index(l.files, in)
	if i < 0 {
		return
	}
	l.files = slices.Delete(l.files, i, i+1)
	r.release(in)
	list := l.cancels
	l.cancels = nil
	for _, c := range list {
		if c.s.Alive() {
			r.onLockCancel(c.s, c.m) // which keeps those of other files again
		}
	}
}

// release lets a table go on that stood still.
func (r *Rank) release(in *cache.Inode) {
	if !in.Dropped() && in.File().Locks != nil {
		in.File().Locks.Hold(false)
		r.grantFileLocks(in, in.File().Locks.Settle(), 0)
		r.tidyFileLocks(in)
	}
}

// cancelLater keeps a cancel for the rank that will have the lock's table in the end: its client says it again
// to the other one when its request is sent on.
func (r *Rank) cancelLater(s *sessions.Session, m *wire.LockCancel, in *cache.Inode) bool {
	x := r.frozenBy(in)
	if x == nil || !slices.Contains(x.lockers.files, in) {
		return false
	}
	x.lockers.cancels = append(x.lockers.cancels, lockCancel{s, m})
	return true
}

// leaveLocks drops the locks of in, which is rank to's as of pos. Who holds one without a cap is told, too; who
// waits runs again and is sent on.
func (r *Rank) leaveLocks(in *cache.Inode, to wire.Rank, pos journal.Pos) {
	if in.File() == nil || in.File().Locks == nil {
		return
	}
	t := in.File().Locks
	for _, c := range t.Clients() {
		if s := r.sessions.Find(c); s != nil && s.Alive() && in.Caps.Get(c) == nil {
			r.sessions.Send(s, pos, 0, &wire.CapGrant{Op: wire.CapExport, To: to, Stat: wire.InodeStat{Ino: in.Ino(), Cap: &wire.Cap{Barrier: r.store.Barrier()}}})
		}
		_, dropped := t.DropClient(c)
		for _, w := range dropped {
			if q := r.leftQueue(w.Req); q != nil {
				q.Requeue()
			}
		}
	}
	r.tidyFileLocks(in)
}

// lockersDue is until when an offer waits for clients that are to tell the other rank of their locks; 0: for none.
func (r *Rank) lockersDue(x *export) int64 {
	if !x.offered || x.acked || len(x.lockers.who) == 0 {
		return 0
	}
	return x.since + r.sessions.Times.Revoke
}

// ---- the importer's side ------------------------------------------------------------------

// coming is what a client has said that it has of files below dir.
type coming struct {
	dir     wire.Ino
	attempt uint64
	all     bool // the last part has come
	locks   []wire.ReconnectLock
}

// onLocksComing notes it; an offer may wait for it.
func (r *Rank) onLocksComing(s *sessions.Session, m *wire.LocksComing) {
	i := slices.IndexFunc(live(s).coming, func(c coming) bool { return c.dir == m.Dir })
	switch {
	case i < 0:
		i = len(live(s).coming)
		live(s).coming = append(live(s).coming, coming{})
		fallthrough
	case m.Part == 0:
		live(s).coming[i] = coming{dir: m.Dir, attempt: m.Attempt}
	}
	c := &live(s).coming[i]
	if c.attempt != m.Attempt || c.all {
		return
	}
	c.locks, c.all = append(c.locks, m.Locks...), m.Last
	if o := r.offers[m.Dir]; c.all && o != nil {
		delete(r.offers, m.Dir)
		r.onExport(o.from, o.m)
	}
}

// offer is an Export that waits for clients.
type offer struct {
	from wire.Rank
	m    *wire.Export
}

// awaitLockers reports whether clients with file locks below what is offered have still to say so, and
// keeps the offer until then. The exporter gives up when it takes too long.
func (r *Rank) awaitLockers(from wire.Rank, m *wire.Export) bool {
	delete(r.offers, m.Ino)
	for _, c := range m.Lockers {
		s := r.sessions.Get(c)
		if s == nil || !slices.ContainsFunc(live(s).coming, func(c coming) bool { return c.dir == m.Ino && c.attempt == m.Attempt && c.all }) {
			r.offers[m.Ino] = &offer{from, m}
			return true
		}
	}
	return false
}

// forgetComing: the directory does not come in this attempt.
func (r *Rank) forgetComing(dir wire.Ino, attempt uint64) {
	if o := r.offers[dir]; o != nil && o.m.Attempt == attempt {
		delete(r.offers, dir)
	}
	for _, s := range r.sessions.All() {
		live(s).coming = slices.DeleteFunc(live(s).coming, func(c coming) bool { return c.dir == dir && c.attempt == attempt })
	}
}

// arrived is a lock whose file is being read.
type arrived struct {
	s  *sessions.Session
	l  wire.ReconnectLock
	in *cache.Inode
}

// arriveLocks installs what clients have said of files below dir, which is ours now by that attempt (0: by any, after
// a restart). What was said of another one is old: that one's end may have overtaken it. Nobody is served a lock of
// any file until that is done.
func (r *Rank) arriveLocks(dir wire.Ino, attempt uint64) {
	var list []arrived
	for _, s := range r.sessions.All() {
		for _, c := range live(s).coming {
			if c.dir == dir && (attempt == 0 || c.attempt == attempt) {
				for _, l := range c.locks {
					list = append(list, arrived{s: s, l: l})
				}
			}
		}
		live(s).coming = slices.DeleteFunc(live(s).coming, func(c coming) bool { return c.dir == dir })
	}
	if len(list) == 0 {
		return
	}
	r.arriving++
	r.deadlocks.Imported(r.env.Now)
	left := len(list)
	for i := range list {
		a := &list[i]
		r.locator.Locate(a.l.Ino, r.withinScope(a.s, func(p subtree.Place) {
			if a.in = p.Inode; a.in != nil {
				a.in.Pin()
			}
			if left--; left == 0 {
				r.installLocks(list)
			}
		}))
	}
}

func (r *Rank) installLocks(list []arrived) {
	slices.SortStableFunc(list, func(a, b arrived) int { // who holds first, then who waits, in the order of their places
		if a.l.Waiting != b.l.Waiting {
			if a.l.Waiting {
				return 1
			}
			return -1
		}
		return cmp.Compare(a.l.Lock.Ticket, b.l.Lock.Ticket)
	})
	var files []*cache.Inode
	for _, a := range list {
		if a.in == nil || a.in.IsSystem() || a.in.Purging || a.s.State() == sessions.Dead || a.s.State() == sessions.Closing || a.l.Waiting && a.l.Lock.Ticket == 0 {
			continue // a waiter without a place asks like a new one
		}
		if a.in.EnsureFile().Locks == nil {
			r.newLockTable(a.in)
		}
		a.in.File().Locks.Hold(true)
		if err := a.in.File().Locks.Arrive(a.l.Lock, a.s.ID(), a.l.Waiting); err != nil {
			r.logf(LogError, "session %v, %v, which has come from another rank: %v", a.s.Instance, a.in, err)
		}
		files = append(files, a.in)
	}
	for _, in := range files {
		r.release(in)
	}
	for _, a := range list {
		if a.in != nil {
			r.cache.Unpin(a.in)
		}
	}
	r.endArrival()
}

func (r *Rank) endArrival() {
	if r.arriving--; r.arriving > 0 {
		return
	}
	list := r.lockWaits
	r.lockWaits = nil
	for _, fn := range list {
		fn()
	}
}

// whenLocksArrived runs fn when no file locks are on their way from clients' words into tables.
func (r *Rank) whenLocksArrived(fn func()) {
	if r.arriving == 0 {
		fn()
		return
	}
	r.lockWaits = append(r.lockWaits, fn)
}

// reclaimArrived looks, after a restart, which of the directories that clients have spoken of are here: those
// had come in the life before, whose locks it had.
func (r *Rank) reclaimArrived() {
	var dirs []wire.Ino
	for _, s := range r.sessions.All() {
		for _, c := range live(s).coming {
			dirs = append(dirs, c.dir)
		}
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		r.arriving++
		r.locator.Open(dir, func(in *cache.Inode) {
			if in != nil {
				r.arriveLocks(dir, 0)
			}
			r.endArrival()
		})
	}
}

// locksArrive parks a request for a file lock while locks come from another rank.
func (r *Rank) locksArrive(q *request.Request) bool {
	if r.arriving == 0 {
		return false
	}
	r.whenLocksArrived(q.Waker())
	q.Park("file locks come from another rank")
	return true
}

// resumeLock finds q's place in the queue, if it was kept for it.
func (r *Rank) resumeLock(q *request.Request, t *filelock.Table) bool {
	if !q.Lock.Wait {
		return false
	}
	place, kept := t.Resume(q.Lock, q.Session.ID(), q.ID())
	if kept {
		ext(q).place, ext(q).told = place, true
		r.sessions.Send(q.Session, 0, 0, &wire.LockQueued{Tid: q.Tid, Ticket: place})
	}
	return kept
}
