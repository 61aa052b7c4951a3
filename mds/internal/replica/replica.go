package replica

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// maxRedirects is how many redirects a discovery follows before it pauses for RetryNs.
const maxRedirects = 4

// replica is the lock of another rank's directory. It permits nothing before it is granted.
type replica struct {
	object
	auth      wire.Rank     // as far as is known
	daemon    wire.Instance // that granted it
	id        uint64        // 0: not granted
	request   uint64
	redirects int
	value     *wire.DirLock   // the latest message with a value, or with the terms of a gather
	inbox     []*wire.DirLock // a grant that waits for writers, and the messages behind it
	outbox    []*wire.DirLock // messages that wait for gathered.collect
}

func (r *replica) Traits() locker.Traits { return locker.IsDir | locker.Replica }

func (p *protocol) newReplica(ino wire.Ino) *replica {
	r := &replica{object: object{p: p, ino: ino}, auth: wire.NoRank, value: &wire.DirLock{}}
	r.lock().Init(p.typ, r)
	r.setState("lock")
	p.replicas[ino] = r
	return r
}

func (r *replica) setState(name string) {
	s, _ := r.p.typ.Table().State(name)
	r.p.Engine.Set(r.lock(), s)
}

// readable reports whether the value is current. r may be nil.
func (r *replica) readable() bool {
	return r != nil && r.id != 0 && r.daemon == r.p.Env.Holder(r.auth) && locker.Readable(r.lock(), 0)
}

func (r *replica) send(after journal.Pos, m *wire.DirLock) {
	m.Ino, m.ID = r.ino, r.id
	if r.id != 0 {
		r.p.send(r.auth, after, m)
	}
}

// discover asks a rank for a replica of a published lock.
func (r *replica) discover(auth wire.Rank) {
	r.auth, r.id, r.request, r.used = auth, 0, r.p.Env.NewID(), r.p.Env.Now
	r.setState("lock")
	r.p.send(auth, 0, &wire.DirLock{Op: wire.ReplicaDiscover, Ino: r.ino, Request: r.request})
	r.p.published.updated(r)
}

// seek starts a discovery, or repeats one that has had no success for RetryNs.
func (p *protocol) seek(ino wire.Ino, auth wire.Rank) {
	if r := p.replicas[ino]; r == nil {
		p.newReplica(ino).discover(auth)
	} else if r.id == 0 && p.Env.Now >= r.used+RetryNs {
		r.redirects = 0
		r.discover(auth)
	}
}

// restart replaces a replica whose state is in doubt. Writers continue meanwhile.
func (r *replica) restart() {
	r.send(0, &wire.DirLock{Op: wire.ReplicaRelease})
	if r.p.published != nil {
		r.discover(r.auth)
	}
}

// release ends a replica. Writers that wait for it are let through, and look up their locks again.
func (r *replica) release() {
	r.send(0, &wire.DirLock{Op: wire.ReplicaRelease})
	delete(r.p.replicas, r.ino)
	r.id, r.inbox = 0, nil
	if r.p.gathered != nil {
		r.setState("mix")
		r.p.Engine.Touch(r.lock())
	}
}

func (p *protocol) fromAuth(from wire.Rank, sender wire.Instance, m *wire.DirLock) {
	r := p.replicas[m.Ino]
	current := r != nil && r.auth == from && r.id == m.ID
	asked := p.published != nil && r != nil && r.auth == from && r.id == 0 && r.request == m.Request
	switch grant := m.Op == wire.ReplicaGrant; {
	case m.Op == wire.ReplicaRedirect:
		if asked && m.Auth != wire.NoRank && m.Auth != p.Env.Rank && r.redirects < maxRedirects {
			r.redirects++
			r.discover(m.Auth)
		}
	case !p.valid(m):
		p.Env.Errorf("mds.%d sent an invalid %v message: %+v", from, p.typ, *m)
		if current {
			r.restart()
		}
	case grant && p.gathered != nil:
		if r = p.gathered.accept(from, m); r != nil {
			r.granted(from, sender, m)
		}
	case grant && asked:
		r.granted(from, sender, m)
	case grant || !current: // the sender may be waiting for it
		p.send(from, 0, &wire.DirLock{Op: wire.ReplicaRelease, Ino: m.Ino, ID: m.ID})
	case m.Op == wire.ReplicaRevoke:
		r.restart()
	case len(r.inbox) > 0:
		r.inbox = append(r.inbox, m)
	default:
		r.apply(m)
	}
}

// valid checks that a grant names a state in which replicas start, and that no value is missing.
func (p *protocol) valid(m *wire.DirLock) bool {
	s, known := p.typ.Table().State(m.State)
	born := known && slices.ContainsFunc(p.typ.Table().Rows, func(row locker.Row) bool { return row.Born == s })
	missing := p.typ == locker.IPolicy && carriesValue(m) && m.Policy == nil
	return m.ID != 0 && (born || m.Op != wire.ReplicaGrant) && !missing
}

func (r *replica) granted(from wire.Rank, sender wire.Instance, m *wire.DirLock) {
	r.auth, r.daemon, r.id, r.redirects = from, sender, m.ID, 0
	r.inbox, r.outbox = []*wire.DirLock{m}, nil
	r.start()
}

// start applies a grant, once the writers of the previous replica have drained if it excludes them.
func (r *replica) start() {
	inbox, l := r.inbox, r.lock()
	if len(inbox) > 0 && inbox[0].State != "mix" && l.Held(locker.Wr) {
		if l.State() == "mix" {
			r.apply(&wire.DirLock{Op: wire.ReplicaTell, Msg: uint8(locker.MsgLock)})
		}
		return
	}
	r.inbox = nil
	for _, m := range inbox {
		r.apply(m)
	}
}

func (r *replica) apply(m *wire.DirLock) {
	r.used = r.p.Env.Now
	if carriesValue(m) || m.Timeout > 0 {
		r.value = m
	}
	if m.Op == wire.ReplicaGrant {
		r.setState(m.State)
		r.p.Engine.Touch(r.lock())
	} else if err := r.p.Engine.Receive(r.lock(), r.auth, locker.Msg(m.Msg)); err != nil {
		r.p.Env.Errorf("mds.%d: %v", r.auth, err)
		r.restart()
	}
	if r.p.published != nil {
		r.p.published.updated(r)
	} else if m.Op == wire.ReplicaGrant {
		r.report(&wire.DirLock{Op: wire.ReplicaConfirm})
	}
}

// answer sends a message of the lock engine.
func (r *replica) answer(msg locker.Msg) {
	switch m := (&wire.DirLock{Op: wire.ReplicaAnswer, Msg: uint8(msg)}); {
	case len(r.inbox) > 0:
		r.p.m.later(r.start)
	case len(r.outbox) > 0 || msg.Sums() && r.p.gathered != nil:
		r.report(m)
	case msg == locker.MsgLockAck && r.p.published != nil:
		id := r.id
		r.p.m.later(func() {
			r.p.m.Ancestors.AfterRecall(func() {
				if r.id == id {
					r.send(0, m)
				}
			})
		})
	default:
		r.send(0, m)
	}
}

// report sends m with this rank's share.
func (r *replica) report(m *wire.DirLock) {
	if r.outbox = append(r.outbox, m); len(r.outbox) > 1 {
		return
	}
	done := func(stat wire.FragStat, after journal.Pos) {
		if len(r.outbox) == 0 || r.outbox[0] != m {
			return // granted again meanwhile
		}
		for _, m := range r.outbox {
			m.Stat = stat
			r.send(after, m)
		}
		r.outbox = nil
	}
	r.p.m.later(func() { r.p.gathered.collect(r, done) })
}
