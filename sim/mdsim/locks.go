package mdsim

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// File locks: each process takes whole files for itself, one at a time, and waits for its turn. Ranks keep no journal
// of them: clients declare what they have to who comes next, and to a rank that their files may go to
// (client/internal/filelock). Nobody may be granted what somebody else has, and who waits is granted
// it in the end.

// holder is who was granted a file.
type holder struct {
	c    *client
	inst wire.Instance
	proc uint64
}

// lockFile takes one of the process's open files, keeps it for a while, and gives it back.
func (p *proc) lockFile() {
	c, w := p.c, p.c.w
	f := p.open[w.rng.IntN(len(p.open))]
	in := c.nodes[f.ino]
	if f.gen != c.gen || in == nil {
		p.rest()
		return
	}
	l := wire.FileLock{Type: wire.LockWrite, Flock: true, Owner: p.id, End: 1<<63 - 1, Wait: true}
	p.ask(&wire.Request{Op: wire.OpSetlk, Ino: f.ino, Lock: l}, func(m *wire.Reply) {
		if m == nil || f.gen != c.gen || w.refusedForDamage(m) {
			p.rest()
			return
		}
		if m.Errno != 0 {
			w.fail("c%d: errno %d answers who waits for a lock of %v, which is open", c.num, m.Errno, f.ino)
			return
		}
		w.res.Locks++
		fenced := w.mon.state.OSD.IsBlocklisted
		if h, is := w.held[f.ino]; is && !h.c.dead && h.inst == h.c.inst && !fenced(h.inst) && !fenced(c.inst) {
			w.fail("two have a lock of %v: process %d of c%d, and now process %d of c%d", f.ino, h.proc, h.c.num, p.id, c.num)
		}
		if !fenced(c.inst) { // else it is about to hear that: the answer had waited for it
			w.held[f.ino] = holder{c, c.inst, p.id}
		}
		l.Ticket, l.Wait = m.Lock.Ticket, false
		in.locks = append(in.locks, l)
		keep := w.between(0, 6*w.pace)
		if w.dice(0.15) { // over a failover, should there be one
			keep = w.between(0, 6*w.grace)
		}
		w.after(keep, func() { c.do(func() { p.unlock(f, l) }) })
	})
}

// unlock gives it back; from when that is sent it is nobody's.
func (p *proc) unlock(f openFile, l wire.FileLock) {
	c := p.c
	in := c.nodes[f.ino]
	if f.gen != c.gen || in == nil {
		p.rest()
		return
	}
	if c.w.held[f.ino].proc == p.id {
		delete(c.w.held, f.ino)
	}
	in.locks = slices.DeleteFunc(in.locks, func(h wire.FileLock) bool { return h.Owner == p.id })
	l.Type, l.Ticket = wire.LockUnlock, 0
	p.ask(&wire.Request{Op: wire.OpSetlk, Ino: f.ino, Lock: l}, func(*wire.Reply) { p.rest() })
}

// ask is for what the history does not judge.
func (p *proc) ask(r *wire.Request, then func(*wire.Reply)) {
	p.busy = &record{client: p.c.num, gen: p.c.gen, at: p.c.w.now, op: r.Op, ino: r.Ino}
	p.c.start(r, nil, func(m *wire.Reply) {
		if !p.c.dead {
			then(m)
		}
	}).asked = p.c.w.now
}

// leaving is files of from's that may go to another rank, with directory dir.
type leaving struct {
	dir     wire.Ino
	attempt uint64
	from    *session
	inos    []wire.Ino
}

func (s *session) onLocksLeave(m *wire.LocksLeave) {
	if m.To == s.num {
		return
	}
	to := s.c.sessionWith(m.To)
	to.coming = slices.DeleteFunc(to.coming, func(l *leaving) bool { return l.dir == m.Dir })
	l := &leaving{m.Dir, m.Attempt, s, m.Inos}
	for _, ino := range m.Inos {
		if in := s.c.nodes[ino]; in != nil {
			in.heardAt(s)
		}
	}
	to.coming = append(to.coming, l)
	if to.state == sessOpen {
		to.sayComing(l)
	}
}

func (s *session) sayAllComing() {
	s.coming = slices.DeleteFunc(s.coming, func(l *leaving) bool {
		stays := func(ino wire.Ino) bool { in := s.c.nodes[ino]; return in != nil && in.at == l.from }
		return !slices.ContainsFunc(l.inos, stays) && len(s.waitersFrom(l)) == 0
	})
	for _, l := range s.coming {
		s.sayComing(l)
	}
}

func (s *session) waitersFrom(l *leaving) (out []*wire.Request) {
	for _, at := range s.c.sessions {
		if at == s && s.state == sessReconnecting {
			continue
		}
		for _, tid := range at.readTids() {
			if r := at.reads[tid].req; r.Op == wire.OpSetlk && r.Lock.Wait && r.Lock.Ticket != 0 && slices.Contains(l.inos, r.Ino) {
				out = append(out, r)
			}
		}
	}
	return out
}

func (s *session) sayComing(l *leaving) {
	m := &wire.LocksComing{Dir: l.dir, Attempt: l.attempt, Last: true}
	for _, ino := range l.inos {
		if in := s.c.nodes[ino]; in != nil && in.at == l.from {
			for _, h := range in.locks {
				m.Locks = append(m.Locks, wire.ReconnectLock{Ino: ino, Lock: h})
			}
		}
	}
	for _, r := range s.waitersFrom(l) {
		m.Locks = append(m.Locks, wire.ReconnectLock{Ino: r.Ino, Lock: r.Lock, Waiting: true})
	}
	s.send(0, m)
}

// declareLocks tells a new holder of the rank what is held and awaited.
func (s *session) declareLocks(m *wire.Reconnect) {
	for _, in := range s.c.all {
		if in.at == s {
			for _, l := range in.locks {
				m.Locks = append(m.Locks, wire.ReconnectLock{Ino: in.ino, Lock: l})
			}
		}
	}
	for _, tid := range s.readTids() {
		cl := s.reads[tid]
		if cl.said = cl.req.Op == wire.OpSetlk && cl.req.Lock.Wait; cl.said {
			m.Locks = append(m.Locks, wire.ReconnectLock{Ino: cl.req.Ino, Lock: cl.req.Lock, Waiting: true, Tid: tid, WaitedUs: uint64(s.c.w.now-cl.asked) / 1000})
		}
	}
}
