package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/sessiontable"
)

// on applies an event to a session, and reports whether its state has a move for that.
func (t *Table) on(s *Session, e sessiontable.RankEvent) (moved bool) {
	before := s.life
	next, moved := sessiontable.Ranks.Next(before, e)
	if next == before {
		return moved
	}
	t.setLife(s, next)
	t.followColumns(s, before)
	t.enter(s)
	t.arm(s)
	return true
}

// followColumns acts on the differences between the previous row of s and its present one.
func (t *Table) followColumns(s *Session, before sessiontable.Rank) {
	was, is := sessiontable.Ranks.Row(before), s.row()
	if was.Serves && is.Serves && was.Grants != is.Grants {
		if !is.Grants {
			t.Env.Infof("session %v (%s) is stale", s.Instance, s.Host)
		}
		t.Caps.SetStale(s, !is.Grants)
	}
	if cached := before.Caches != sessiontable.CachesNothing; is.Hears && cached != s.MayCache() {
		t.Marks.update(s)
		if cached {
			t.Caps.Silenced(s)
		}
	}
	if sessiontable.Ranks.Quiets(before) != sessiontable.Ranks.Quiets(s.life) {
		t.updateQuiet(s)
	}
	if sessiontable.Ranks.Moves(before, sessiontable.OnWanted) != s.Missing() {
		t.missing = withMember(t.missing, s, s.Missing())
	}
}

// withMember adds s to a list that lacks it, or removes it.
func withMember(list []*Session, s *Session, member bool) []*Session {
	if member {
		return append(list, s)
	}
	return slices.DeleteFunc(list, func(other *Session) bool { return other == s })
}

// enter does the action of the state that s has entered. That may cause its next event.
func (t *Table) enter(s *Session) {
	switch s.row().Entry {
	case sessiontable.NoAction:
	case sessiontable.Blocklist:
		t.askForFence(s)
	case sessiontable.Record:
		t.recordAbsence(s)
	case sessiontable.Release:
		t.release(s)
	case sessiontable.Void:
		t.Caps.Void(s)
		t.forgetIfEmpty(s)
	case sessiontable.Drop:
		t.Caps.DropAll(s)
		t.forgetIfEmpty(s)
	case sessiontable.Forget:
		t.forget(s)
	case sessiontable.Close:
		t.close(s)
	}
}

func (t *Table) clocks(s *Session) sessiontable.Clocks {
	// A rank without its lease has acknowledged no renewals, and may have received none.
	return sessiontable.Clocks{Renewed: s.LastRenew, Excused: max(s.excusedAt, t.Env.MutedAt), TermEnd: s.termEnd}
}

func (t *Table) due(s *Session) (e sessiontable.RankEvent, next int64) {
	return sessiontable.Ranks.Due(s.life, t.Times, t.clocks(s), t.Env.ReadUpTo())
}

// arm asks for a tick at the next deadline of s.
func (t *Table) arm(s *Session) {
	if _, next := t.due(s); next != sessiontable.Never {
		t.checkAt(next + t.Env.LagNs())
	}
}

func (t *Table) checkAt(at int64) { t.Env.TickBy(&t.timer, max(at, t.nextScan)) }

// advance fires the timers of s that are due, and evicts it if it is missing and in somebody's way.
func (t *Table) advance(s *Session) {
	for e, _ := t.due(s); e != sessiontable.NoEvent; e, _ = t.due(s) {
		if e == sessiontable.OnAutoclose {
			s.evictReason = "it was not heard of for long"
		}
		t.on(s, e)
	}
	if s.Missing() && (s.wanted || t.Locks.Delays(s)) {
		s.evictReason = "it is silent and others wait for its caps or file locks" // only a fence frees them
		t.on(s, sessiontable.OnWanted)
	}
	t.arm(s)
}

// Tick does what is due. A rank without sessions still gets a tick every second.
func (t *Table) Tick() {
	t.SendDelayed(t.Env.Now)
	t.SendSafe()
	if t.timer.At() == 0 || t.timer.Due(t.Env.Now) {
		t.advanceAll()
	}
	t.Absences.expire()
	t.endQuiet()
}

func (t *Table) advanceAll() {
	t.Env.Timers.Stop(&t.timer)
	t.nextScan = t.Env.NextScan(len(t.order) + len(t.fenced))
	if t.Len() == 0 {
		t.checkAt(t.Env.Now + 1e9)
	}
	t.checkAt(t.Env.Now + t.Times.Validity)
	t.Env.Work(len(t.order) + len(t.fenced))
	for _, s := range slices.Concat(t.order, t.fenced) {
		t.advance(s)
	}
}
