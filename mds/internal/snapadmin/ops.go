package snapadmin

import (
	"cmp"
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	waitTable = "the snapshot table is being changed"
	maxUsages = 4 // sweeps at a time
)

type reply = func(errno.Code, wire.SnapReply)

// Register adds the operations.
func (m *Manager) Register(p *request.Pipeline) {
	p.Register(wire.OpSnapList, request.Deferred(m.list).Op("the OSDs list what a snapshot keeps"))
	p.Register(wire.OpSnapCreate, request.Deferred(m.create).Op(waitTable))
	p.Register(wire.OpSnapDelete, request.Deferred(m.remove).Op(waitTable))
	p.Register(wire.OpSnapSchedule, request.Deferred(m.schedule).Op(waitTable))
}

// Blockers explains their waits.
func (m *Manager) Blockers(q *request.Request) []waits.Blocker {
	if q.Reason != waitTable {
		return nil
	} else if inactive := m.Leader.Inactive(); inactive != "" {
		return waits.Rank(0, "to take a snapshot, for which %s", inactive)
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

// list includes deleted snapshots if it is for all roots.
func (m *Manager) list(q *request.Request, done reply) {
	if q.Snap.Usage {
		m.usage(q, done)
		return
	}
	r, e := q.Snap, errno.OK
	var out wire.SnapReply
	if r.ID == 0 && r.Name == "" {
		for _, row := range m.Table.After(r.Dir, r.Other) {
			if out.More = len(out.Snapshots) == maxBatch; out.More {
				break
			} else if row.State == wire.SnapLive || r.Dir == 0 && row.Path != "" {
				out.Snapshots = append(out.Snapshots, *row)
			}
		}
	} else if row := m.find(r); row != nil {
		out.Snapshots = []wire.Snapshot{*row}
	} else {
		e = errno.ENOENT
	}
	if s, exists := m.Table.Schedules[r.Dir]; exists {
		out.Schedule = &s
	}
	for i := 0; i < len(out.Snapshots) && q.Session.Policy.HasPath(); i++ {
		out.Snapshots[i].Path = "" // the root may have been outside the key's path
	}
	done(e, out)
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
	r := q.Snap
	if e := request.CheckName(r.Name); e != errno.OK || r.Dir == 0 || r.Nonce == 0 {
		done(cmp.Or(e, errno.EINVAL), wire.SnapReply{})
		return
	}
	c := &creation{row: wire.Snapshot{Root: r.Dir, Name: r.Name, Nonce: r.Nonce}, since: m.Env.Now, done: func(o cut.Outcome) {
		if o.Errno != errno.OK {
			done(o.Errno, wire.SnapReply{Reason: o.Reason})
		} else {
			done(errno.OK, wire.SnapReply{Snapshots: []wire.Snapshot{o.Row}})
		}
	}}
	m.whenAllowed(done, func() { m.creations = append(m.creations, c) })
}

// remove goes by id, and succeeds if that is gone, so it may be sent again.
func (m *Manager) remove(q *request.Request, done reply) {
	succeed := func() { done(errno.OK, wire.SnapReply{}) }
	if row := m.find(q.Snap); row != nil {
		m.edits = append(m.edits, edit{id: row.ID, state: wire.SnapDeleted, done: succeed})
	} else {
		succeed()
	}
}

func (m *Manager) schedule(q *request.Request, done reply) {
	s := *cmp.Or(q.Snap.Schedule, &wire.SnapSchedule{})
	s.Root = q.Snap.Dir
	switch _, exists := m.Table.Schedules[s.Root]; {
	case s.EverySeconds == 0 && !exists:
		done(errno.ENODATA, wire.SnapReply{})
	case s.Root == 0 || s.EverySeconds > 0 && (s.Retained() == 0 || s.Retained() >= wire.MaxSnapshots):
		done(errno.EINVAL, wire.SnapReply{Reason: fmt.Sprintf("a schedule must retain 1 to %d snapshots", wire.MaxSnapshots-1)})
	case !exists && len(m.Table.Schedules) >= wire.MaxSchedules:
		done(errno.ENOSPC, wire.SnapReply{Reason: fmt.Sprintf("a cluster may have %d schedules", wire.MaxSchedules)})
	default:
		m.whenAllowed(done, func() {
			m.edits = append(m.edits, edit{schedule: s, done: func() {
				delete(m.failures, s.Root)
				m.plan(s.Root, m.Env.Wall.Sec)
				done(errno.OK, wire.SnapReply{})
			}})
		})
	}
}

func (m *Manager) usage(q *request.Request, done reply) {
	switch row := m.find(q.Snap); {
	case row == nil:
		done(errno.ESTALE, wire.SnapReply{})
	case m.usages == maxUsages:
		done(errno.EBUSY, wire.SnapReply{Reason: fmt.Sprintf("%d other snapshots are being measured", maxUsages)})
	default:
		m.usages++
		m.Sweeper.Usage(row.ID, func(bytes uint64, err error) {
			if m.usages--; err != nil {
				done(errno.EIO, wire.SnapReply{Reason: err.Error()})
			} else {
				done(errno.OK, wire.SnapReply{KeptBytes: bytes})
			}
		})
	}
}
