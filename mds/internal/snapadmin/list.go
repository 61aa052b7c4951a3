package snapadmin

import (
	"cmp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxUsages  = 4 // listings that are measured at a time; the others wait
	maxMatches = 4
)

// list includes deleted snapshots if it is for all roots.
func (m *Manager) list(q *request.Request, done reply) {
	r := q.Snap
	switch {
	case r.Usage:
		m.usage(r, done)
		return
	case r.Schedules:
		m.listSchedules(q, done)
		return
	case r.Seek != 0:
		m.seek(r.Seek, done)
		return
	}
	out := wire.SnapReply{Changed: m.changedAt(r.Dir), LeaseMs: min(r.LeaseMs, wire.MaxSnapLeaseMs)}
	if s, exists := m.Table.Schedules[r.Dir]; exists {
		out.Schedule = &s
	}
	if r.ID == 0 && r.Name == "" {
		out.Snapshots, out.More = m.page(r)
		out.LeaseMs = m.times.leases.grant(m.Env.Now, r.Dir, q.Session.ID(), r.LeaseMs)
	} else if row := m.find(r); row == nil {
		done(errno.ENOENT, out)
		return
	} else {
		out.Snapshots = []wire.Snapshot{*row}
		out.LeaseMs = m.leases.grant(m.Env.Now, row.ID, q.Session.ID(), r.LeaseMs)
	}
	for i := range out.Snapshots {
		row := &out.Snapshots[i]
		if row.Terms == nil && m.Table.TermsFrom != 0 && row.ID >= m.Table.TermsFrom {
			row.Terms = &wire.SnapTerms{}
		}
		if q.Session.Policy.HasPath() {
			row.Path = "" // the root may have been outside the key's path
		}
	}
	if !r.Details {
		done(errno.OK, out)
		return
	}
	m.addDetails(out.Snapshots, q.Session.Policy == nil, func(err error) {
		if err != nil {
			done(errno.EIO, wire.SnapReply{Reason: err.Error()})
		} else {
			done(errno.OK, out)
		}
	})
}

func (m *Manager) page(r *wire.SnapRequest) (rows []wire.Snapshot, more bool) {
	if r.Named != "" && !m.Table.HasName(r.Named) {
		return nil, false
	}
	for _, row := range m.Table.After(r.Dir, r.Other) {
		listed := row.State == wire.SnapLive || r.Dir == 0 && row.Path != ""
		if len(rows) == maxBatch {
			return rows, true
		} else if listed && (r.Named == "" || row.Name == r.Named) {
			rows = append(rows, *row)
		}
	}
	return rows, false
}

// changedAt returns when a directory last got or lost a snapshot. A failover forgets the losses.
func (m *Manager) changedAt(root wire.Ino) wire.Time {
	for _, row := range slices.Backward(m.Table.Rows(root)) {
		if row.State == wire.SnapLive {
			return wire.MaxTime(row.Created, m.deletedAt[root])
		}
	}
	return m.deletedAt[root]
}

func (m *Manager) usage(r *wire.SnapRequest, done reply) {
	row := m.find(r)
	if row == nil {
		done(errno.ESTALE, wire.SnapReply{})
		return
	}
	m.measure([]wire.SnapID{row.ID}, func(bytes map[wire.SnapID]uint64, err error) {
		if err != nil {
			done(errno.EIO, wire.SnapReply{Reason: err.Error()})
		} else {
			done(errno.OK, wire.SnapReply{KeptBytes: bytes[row.ID]})
		}
	})
}

// measure sweeps for a request.
func (m *Manager) measure(ids []wire.SnapID, done func(map[wire.SnapID]uint64, error)) {
	if m.usages == maxUsages {
		m.unmeasured = append(m.unmeasured, func() { m.measure(ids, done) })
		return
	}
	m.usages++
	m.Sweeper.Usage(ids, func(bytes map[wire.SnapID]uint64, err error) {
		m.usages--
		if len(m.unmeasured) > 0 {
			next := m.unmeasured[0]
			m.unmeasured = m.unmeasured[1:]
			next()
		}
		done(bytes, err)
	})
}

// addDetails asks for holds only where it knows of a clone, or where one may keep a deleted snapshot.
func (m *Manager) addDetails(rows []wire.Snapshot, withPaths bool, done func(error)) {
	var ids []wire.SnapID
	var failure error
	ended := waits.Countdown(len(rows)+1, func() { done(failure) })
	for i := range rows {
		row, details := &rows[i], &wire.SnapDetails{}
		ids, row.Details = append(ids, row.ID), details
		clones := m.Table.Clones[row.ID]
		if len(clones) == 0 && row.State != wire.SnapDeleted {
			ended()
			continue
		}
		m.Holds.Held(row.ID, func(held bool) {
			details.Held = held
			if !held || !withPaths {
				clones = nil
			}
			m.survey.all(visitsOf(wire.VisitLocate, clones), func(found []finding) {
				for _, f := range found {
					if f.Path != "" {
						details.Clones = append(details.Clones, f.Path)
					}
				}
				ended()
			})
		})
	}
	m.measure(ids, func(bytes map[wire.SnapID]uint64, err error) {
		for i := range rows {
			rows[i].Details.KeptBytes = bytes[rows[i].ID]
		}
		failure = err
		ended()
	})
}

// seek finds the inodes that a client may have shown under a number. With the mask of another snapshot
// the number becomes a random one, which is seldom in a range in use, and then far into it.
func (m *Manager) seek(number wire.Ino, done reply) {
	var matches []wire.SnapMatch
	for _, row := range m.Table.Rows(0) {
		ino := (number ^ row.ID.InoMask()) % (1 << wire.SnapInoBits)
		allocated := ino >= wire.FirstFreeIno && uint64(ino/wire.FirstFreeIno) < m.Env.FSMap.NextInoRange
		if row.State == wire.SnapLive && (allocated || ino == row.Root) {
			matches = append(matches, wire.SnapMatch{ID: row.ID, Root: row.Root, Ino: ino})
		}
	}
	slices.SortStableFunc(matches, func(a, b wire.SnapMatch) int {
		return cmp.Compare(a.Ino%wire.FirstFreeIno, b.Ino%wire.FirstFreeIno)
	})
	matches = matches[:min(len(matches), maxMatches)]
	var inos []wire.Ino
	for _, match := range matches {
		inos = append(inos, match.Ino)
	}
	m.survey.all(visitsOf(wire.VisitLocate, inos), func(found []finding) {
		for i, f := range found {
			for name := range strings.SplitSeq(f.Path, "/") {
				matches[i].Hints = append(matches[i].Hints, wire.NameCookie(name))
			}
		}
		done(errno.OK, wire.SnapReply{Matches: matches})
	})
}
