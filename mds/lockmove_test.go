package mds

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/wire"
)

// lockCall is a request of a user's for a file lock, which it may wait for and which is sent on; with the
// answer it is a lock that the user holds, and declares.
type lockCall struct {
	u       *user
	ino     wire.Ino
	lock    wire.FileLock
	at      wire.Rank // whom it was asked of last, or who has it
	tid     wire.Tid
	seen    int
	sent    bool // else it is said in the reconnect, or when the rank is active
	granted bool
	errno   errno.Code // it was refused
	may     bool       // … which is no mistake
}

// lock asks for a write lock of the whole file.
func (u *user) lock(ino wire.Ino, owner uint64, flock bool) *lockCall {
	l := &lockCall{u: u, ino: ino, lock: wire.FileLock{Type: wire.LockWrite, Flock: flock, End: 1<<63 - 1, Owner: owner, Wait: true}}
	u.locks = append(u.locks, l)
	l.ask(u.at[ino])
	return l
}

func (l *lockCall) ask(at wire.Rank) {
	c := l.u.c[at]
	l.at, l.seen, l.sent = at, len(c.msgs), false
	c.rtid++
	l.tid = wire.ReadTid | c.rtid
	l.send()
}

func (l *lockCall) send() {
	if c := l.u.c[l.at]; !l.sent && !c.w.dead && c.w.r.State() == clustermap.RankActive {
		l.sent = true
		c.post(l.tid, &wire.Request{Tid: l.tid, Op: wire.OpSetlk, Ino: l.ino, Lock: l.lock})
	}
}

// look takes in what was answered.
func (l *lockCall) look() {
	c := l.u.c[l.at]
	if l.granted || l.errno != 0 || c.w.dead {
		return
	}
	l.send()
	for _, m := range c.msgs[l.seen:] {
		switch m := m.(type) {
		case *wire.LockQueued:
			if m.Tid == l.tid {
				l.lock.Ticket = m.Ticket
			}
		case *wire.SessionClosed: // a rank that has stopped: what it has not answered is asked of rank 0
			l.u.at[l.ino] = 0
			l.ask(0)
			return
		case *wire.Redirect:
			if m.Tid == l.tid {
				l.u.at[l.ino] = m.Rank
				l.ask(m.Rank)
				return
			}
		}
	}
	if rep := c.replies[l.tid]; rep != nil {
		if rep.Errno != 0 {
			if l.errno = errno.Code(rep.Errno); !l.may {
				l.u.rk.t.Fatalf("lock of %v: errno %d", l.ino, rep.Errno)
			}
			l.u.locks = slices.DeleteFunc(l.u.locks, func(x *lockCall) bool { return x == l })
			return
		}
		l.granted, l.lock.Ticket, l.lock.Wait = true, rep.Lock.Ticket, false
	}
}

func (l *lockCall) unlock() {
	l.u.rk.t.Helper()
	l.u.locks = slices.DeleteFunc(l.u.locks, func(x *lockCall) bool { return x == l })
	lock := l.lock
	lock.Type, lock.Wait = wire.LockUnlock, false
	l.u.must(&wire.Request{Op: wire.OpSetlk, Ino: l.ino, Lock: lock})
}

// declare is what a client says of its locks to a rank that comes back.
func (u *user) declare(n wire.Rank) (out []wire.ReconnectLock) {
	for _, l := range u.locks {
		if l.look(); l.at == n || l.granted && u.at[l.ino] == n {
			x := wire.ReconnectLock{Ino: l.ino, Lock: l.lock, Waiting: !l.granted}
			if x.Waiting {
				x.Tid, l.sent = l.tid, true
			}
			out = append(out, x)
		}
	}
	return out
}

// leave tells rank to what the user has of files that may go there.
func (u *user) leave(from wire.Rank, m *wire.LocksLeave) {
	u.leaving = slices.DeleteFunc(u.leaving, func(l leavingLocks) bool { return l.m.Dir == m.Dir })
	u.leaving = append(u.leaving, leavingLocks{from, m})
	for _, ino := range m.Inos {
		u.at[ino] = from // who had it before may not have said so yet
	}
	if c := u.c[m.To]; !c.w.dead {
		u.sayComing(m.To, false)
	}
}

type leavingLocks struct {
	from wire.Rank
	m    *wire.LocksLeave
}

func (u *user) sayComing(to wire.Rank, again bool) {
	if u.mute {
		return
	}
	for _, x := range u.leaving {
		if x.m.To != to {
			continue
		}
		m := &wire.LocksComing{Dir: x.m.Dir, Attempt: x.m.Attempt, Last: true}
		for _, l := range u.locks {
			if l.look(); slices.Contains(x.m.Inos, l.ino) && (l.granted && u.at[l.ino] == x.from || !l.granted && !(again && l.at == to) && l.lock.Ticket != 0) {
				m.Locks = append(m.Locks, wire.ReconnectLock{Ino: l.ino, Lock: l.lock, Waiting: !l.granted})
			}
		}
		u.c[to].post(0, m)
	}
}

// renew keeps the sessions of those alive who have locks: others would be given them.
func (rk *ranks) renew() {
	for _, u := range rk.users {
		for _, c := range u.c {
			if len(u.locks) > 0 && c.open && !c.w.dead && c.w.r.State() == clustermap.RankActive {
				c.post(0, &wire.Renew{Seq: 1})
			}
		}
	}
}

// lockers have locks on a file: one holds it, the others wait in turn.
type lockers []*lockCall

func (rk *ranks) lockFile(ino wire.Ino, us ...*user) (out lockers) {
	rk.t.Helper()
	for i, u := range us {
		out = append(out, u.lock(ino, uint64(i+1), false))
		rk.rest()
		out.look()
	}
	out.check(rk.t, 0)
	return out
}

func (ls lockers) look() {
	for _, l := range ls {
		l.look()
	}
}

// check sees that the n-th has it, and nobody behind it.
func (ls lockers) check(t testing.TB, n int) {
	t.Helper()
	ls.look()
	for i, l := range ls {
		if l.granted != (i <= n) {
			t.Fatalf("when it is the turn of %d: %d has it: %v", n, i, l.granted)
		}
	}
}

// serve lets each have its turn.
func (ls lockers) serve(rk *ranks) {
	rk.t.Helper()
	for i, l := range ls {
		rk.rest()
		ls.look()
		rk.rest()
		ls.check(rk.t, i)
		u := ls[0].u
		if rep := u.ask(&wire.Request{Op: wire.OpSetlk, Ino: l.ino, Lock: wire.FileLock{Type: wire.LockWrite, End: 5, Owner: 77}}); rep.Errno != uint32(eAGAIN) {
			rk.t.Fatalf("a lock that %d has is given to another one, too: errno %d", i, rep.Errno)
		}
		l.unlock()
	}
	rk.rest()
	for _, w := range rk.w {
		if n := w.r.locks.Files(); n > 0 {
			rk.t.Errorf("mds.%d has %d files with locks, and nobody has any", w.cfg.Rank, n)
		}
	}
}

// File locks go along with their directory, held and awaited, in their order, and nobody waits for ever.
func TestFileLocksMoveAlong(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u, v, w := rk.user(), rk.user(), rk.user()
	d := u.mkdir(root, "d")
	in := rk.fill(u, v, d)
	w.at[in.h] = 0
	ls := rk.lockFile(in.h, u, v, w)
	for _, to := range []wire.Rank{1, 2, 0} {
		if e, _ := rk.handOver(rk.owner(d), to, d); e != ok {
			t.Fatalf("to mds.%d: errno %d", to, e)
		}
		rk.rest()
		ls.check(t, 0)
	}
	ls.serve(rk)
	rk.fsck("in the end")
}

// A client that does not speak to the other rank keeps its locks, and the directory stays: nobody waits for it
// for longer than for any other answer.
func TestASilentLockerKeepsTheDirectory(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	in := rk.fill(u, v, d)
	ls := rk.lockFile(in.h, v, u)
	v.mute = true
	if rep := u.pin(d, 1); rep.Errno != uint32(eBUSY) {
		t.Fatalf("errno %d", rep.Errno)
	}
	ls.check(t, 0)
	v.mute = false
	if rep := u.pin(d, 1); rep.Errno != 0 {
		t.Fatalf("errno %d", rep.Errno)
	}
	ls.serve(rk)
	in.check(v, 1)
	rk.fsck("in the end")
}

// Who no longer waits is out of the queue, also when its signal comes while the directory is on its way.
func TestACancelFindsItsLockBetweenRanks(t *testing.T) {
	for _, moves := range []bool{true, false} {
		rk := newRanks(t, 1, 2)
		u, v, w := rk.user(), rk.user(), rk.user()
		d := u.mkdir(root, "d")
		in := rk.fill(u, v, d)
		ls := rk.lockFile(in.h, u, v, w)
		u.mute = true // the offer waits
		r := rk.w[0].r
		done := false
		r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "a test"}, func(errno.Code) { done = true })
		rk.w[0].step(Event{Kind: Tick})
		rk.w[0].until("offer", func() bool { return r.migrator.Phase(d) >= migrate.Offered })
		v.c[0].post(0, &wire.LockCancel{Tid: ls[1].tid, Ino: in.h, Lock: ls[1].lock})
		for rk.progress() {
		}
		if v.c[0].replies[ls[1].tid] != nil {
			t.Fatal("answered while the table stands still")
		}
		v.locks = nil
		if moves {
			u.mute = false
			u.sayComing(1, false)
		}
		rk.w[0].until("its end", func() bool { return done })
		rk.rest()
		at := rk.owner(d)
		if moves { // its client hears that the request is sent on, and says there that it is over
			ls[1].look()
			v.c[1].post(0, &wire.LockCancel{Tid: ls[1].tid, Ino: in.h, Lock: ls[1].lock})
		}
		rk.rest()
		if rep := v.c[at].replies[ls[1].tid]; rep == nil || rep.Errno != uint32(eINTR) {
			t.Fatalf("moves %v: at mds.%d: %+v", moves, at, rep)
		}
		lockers{ls[0], ls[2]}.serve(rk)
	}
}

// A directory stays after all, and a client's word to the rank that was to have it comes behind that. When it
// goes there in the end, nobody has the lock any more that was spoken of then.
func TestAWordOfALockThatCameLateIsForgotten(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	in := rk.fill(u, v, d)
	l := rk.lockFile(in.h, v)[0]
	v.mute = true
	if e, _ := rk.handOver(0, 1, d); e != eBUSY {
		t.Fatalf("errno %d", e)
	}
	rk.rest()
	v.mute = false
	v.sayComing(1, false)
	rk.rest()
	l.unlock()
	if e, _ := rk.handOver(0, 1, d); e != ok {
		t.Fatalf("errno %d", e)
	}
	rk.rest()
	l = u.lock(in.h, 1, false)
	rk.rest()
	if l.look(); !l.granted {
		t.Fatal("a lock that nobody has keeps others waiting")
	}
}
