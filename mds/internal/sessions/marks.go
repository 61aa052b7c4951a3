package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Marks journals which sessions cache nothing, so that a successor need not wait for their hosts (K5).
//
// If a crash loses a mark, the successor waits as for any session. If it loses the end of a mark, the
// client has had no acknowledgement, so it still caches nothing.
type Marks struct {
	t        *Table
	replayed map[uint64]int64    // the Since of each marked session
	writer   journal.Incarnation // of the last segment head that was replayed
}

func (m *Marks) of(s *Session) record.Silence {
	env := m.t.Env
	return record.Silence{Session: s.ID(), Since: env.Wall.Sec - (env.Now-s.LastRenew)/1e9}
}

// update journals whether s may cache.
func (m *Marks) update(s *Session) {
	change := &record.Silences{}
	if s.MayCache() {
		change.Ended = []uint64{s.ID()}
	} else {
		change.Began = []record.Silence{m.of(s)}
	}
	e := m.t.Updates.Begin()
	e.Parts = append(e.Parts, change.Row())
	pos := m.t.Updates.Submit(e)
	if s.MayCache() {
		s.unmarkedAt = pos
	}
}

// HeadRows returns all marks for a segment head.
func (m *Marks) HeadRows() []record.Transaction {
	all := &record.Silences{}
	for _, s := range slices.Concat(m.t.order, m.t.fenced) {
		if !s.MayCache() {
			all.Began = append(all.Began, m.of(s))
		}
	}
	if len(all.Began) == 0 {
		return nil
	}
	return []record.Transaction{all.Row()}
}

// Replay applies a journal entry of the given writer.
func (m *Marks) Replay(e *record.Entry, writer journal.Incarnation) error {
	rows := e.Parts
	if e.Tables != nil {
		rows = e.Tables.Parts
		m.writer = writer
		clear(m.replayed)
	}
	changes, err := record.SilencesAmong(rows)
	for _, change := range changes {
		for _, mark := range change.Began {
			m.replayed[mark.Session] = mark.Since
		}
		for _, session := range change.Ended {
			delete(m.replayed, session)
		}
	}
	return err
}

// Adopt applies the replayed marks if they are from the rank's previous holder. One that has written no
// segment head may be of an older version, which renews sessions without ending their marks.
func (m *Marks) Adopt(previous journal.Incarnation) {
	t := m.t
	for _, s := range t.order {
		since, marked := m.replayed[s.ID()]
		if !marked || m.writer != previous {
			continue
		}
		life, _ := sessiontable.Ranks.Next(s.life, sessiontable.OnMark)
		t.setLife(s, life)
		// Two servers' clocks only decide for how long the client is still expected back.
		silentSec := min(max(t.Env.Wall.Sec-since, 0), t.Times.Autoclose()/1e9)
		s.LastRenew = t.Env.Now - max(silentSec*1e9, t.Times.Silence())
	}
	clear(m.replayed)
}
