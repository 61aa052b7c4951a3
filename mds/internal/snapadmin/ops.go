package snapadmin

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const waitTable = "the snapshot table is being changed"

type reply = func(errno.Code, wire.SnapReply)

// Register completes the Manager, and adds its operations.
func (m *Manager) Register(p *request.Pipeline) {
	m.survey = &surveyor{env: m.Env, leader: m.Leader}
	m.accounts = newAccountant(m)
	m.Leader.Grown, m.Sweeper.Grown = m.accounts.noteGrown, m.accounts.noteGrown
	p.Register(wire.OpSnapList, request.Deferred(m.list).Op("the OSDs list what a snapshot keeps"))
	p.Register(wire.OpSnapCreate, request.Deferred(m.create).Op(waitTable))
	p.Register(wire.OpSnapGroup, request.Deferred(m.create).Op(waitTable))
	p.Register(wire.OpSnapDelete, request.Deferred(m.remove).Op(waitTable))
	p.Register(wire.OpSnapSchedule, request.Deferred(m.schedule).Op(waitTable))
	p.Register(wire.OpSnapEdit, request.Deferred(m.edit).Op(waitTable))
}

// Blockers explains their waits.
func (m *Manager) Blockers(q *request.Request) []waits.Blocker {
	if q.Reason != waitTable {
		return nil
	} else if obstacle := m.Leader.Obstacle(); obstacle != "" {
		return waits.Rank(0, "to take a snapshot, for which %s", obstacle)
	}
	return m.Leader.Blockers()
}

// find returns the live snapshot that a request names, or nil.
func (m *Manager) find(r *wire.SnapRequest) *wire.Snapshot {
	row := m.Table.Get(r.ID)
	if r.ID == 0 {
		row = m.Table.Named(r.Dir, r.Name)
	}
	if row == nil || row.Root != r.Dir || row.State != wire.SnapLive {
		return nil
	}
	return row
}

// whenAllowed runs next once the monitors admit no older daemons.
func (m *Manager) whenAllowed(done reply, next func()) {
	if m.allowed() {
		next()
		return
	}
	m.unallowed = append(m.unallowed, func(refusal string) {
		if refusal != "" {
			done(errno.EOPNOTSUPP, wire.SnapReply{Reason: refusal})
		} else {
			next()
		}
	})
}

func (m *Manager) create(q *request.Request, done reply) {
	r, roots := q.Snap, q.Snap.Roots()
	if e := request.CheckName(r.Name); e != errno.OK || roots == nil || r.Nonce == 0 {
		done(cmp.Or(e, errno.EINVAL), wire.SnapReply{})
		return
	}
	done = m.times.delaying(m.Env, roots, q.Session.ID(), done)
	var rows []wire.Snapshot
	for _, root := range roots {
		rows = append(rows, wire.Snapshot{Root: root, Name: r.Name, Nonce: r.Nonce, Terms: storedTerms(callerOf(q))})
	}
	c := &creation{rows: rows, since: m.Env.Now, done: func(o cut.Outcome) {
		if o.Errno != errno.OK {
			done(o.Errno, wire.SnapReply{Reason: o.Reason})
		} else {
			done(errno.OK, wire.SnapReply{Snapshots: slices.Clone(o.Rows)})
		}
	}}
	m.whenAllowed(done, func() { m.enqueue(c) })
}

// remove goes by id, and succeeds if that is gone, so it may be sent again.
func (m *Manager) remove(q *request.Request, done reply) {
	done = m.times.delaying(m.Env, []wire.Ino{q.Snap.Dir}, q.Session.ID(), done)
	succeed := func() { done(errno.OK, wire.SnapReply{}) }
	switch row := m.find(q.Snap); {
	case row == nil:
		succeed()
	case !mayDelete(callerOf(q), row.Taker()):
		done(errno.EPERM, wire.SnapReply{Reason: "root has protected the snapshot"})
	default:
		id, session := row.ID, q.Session.ID()
		m.BeforeDeleting(q, row, func() { m.delete(id, session, succeed) })
	}
}

// edit sets the protection of a snapshot, or notes a clone.
func (m *Manager) edit(q *request.Request, done reply) {
	succeed := func() { done(errno.OK, wire.SnapReply{}) }
	switch r, row := q.Snap, m.find(q.Snap); {
	case row == nil || m.leases.closing(row.ID):
		done(errno.ESTALE, wire.SnapReply{})
	case r.Clone != 0:
		m.edits = append(m.edits, edit{id: row.ID, clone: r.Clone, done: succeed})
	case !mayProtect(callerOf(q), row.Taker()):
		done(errno.EPERM, wire.SnapReply{Reason: "only root may protect a snapshot"})
	default:
		terms := row.Taker()
		terms.Protected, terms.Expendable = r.Protect, terms.Expendable && !r.Protect
		m.edits = append(m.edits, edit{id: row.ID, terms: &terms, done: succeed})
	}
}

func (m *Manager) schedule(q *request.Request, done reply) {
	s, caller := *cmp.Or(q.Snap.Schedule, &wire.SnapSchedule{}), callerOf(q)
	s.Root = q.Snap.Dir
	if !caller.IsRoot() || q.Session.Policy != nil {
		s.UID, s.Key = caller.UID, caller.Key
	}
	if e, reason := m.scheduleRefusal(caller, &s); e != errno.OK {
		done(e, wire.SnapReply{Reason: reason})
		return
	}
	m.whenAllowed(done, func() {
		m.edits = append(m.edits, edit{schedule: s, done: func() {
			delete(m.failures, s.Root)
			m.plan(s.Root, m.Env.Wall.Sec)
			done(errno.OK, wire.SnapReply{})
		}})
	})
}
