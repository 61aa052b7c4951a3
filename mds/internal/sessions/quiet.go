package sessions

import "github.com/capstan-fs/capstan/internal/base/sessiontable"

// quiet forbids changes while an evicted session may cache what the rank has no record of (section 6).
type quiet struct {
	causes  []*Session
	waiting []func()
	ended   bool // the next tick announces that
}

// updateQuiet follows when s begins or ceases to be such a session.
func (t *Table) updateQuiet(s *Session) {
	q := &t.quiet
	q.causes = withMember(q.causes, s, sessiontable.Ranks.Quiets(s.life))
	q.ended = len(q.causes) == 0
	if q.ended {
		t.checkAt(t.Env.Now)
	}
}

// Quiet reports whether changes are forbidden.
func (t *Table) Quiet() bool { return len(t.quiet.causes) > 0 }

// QuietUntil returns when the quiet period ends, unless those clients return before.
func (t *Table) QuietUntil() (until int64) {
	for _, s := range t.quiet.causes {
		until = max(until, t.ForgetsAt(s))
	}
	return until
}

// ForgetsAt returns when the host of s will cache nothing any more, unless s is renewed.
func (t *Table) ForgetsAt(s *Session) int64 {
	return t.Times.Deadline(sessiontable.OnSilence, s.life, t.clocks(s))
}

// AfterQuiet calls wake when the current quiet period ends.
func (t *Table) AfterQuiet(wake func()) { t.quiet.waiting = append(t.quiet.waiting, wake) }

func (t *Table) endQuiet() {
	if !t.quiet.ended {
		return
	}
	waiting := t.quiet.waiting
	t.quiet = quiet{}
	for _, wake := range waiting {
		wake()
	}
	t.Host.QuietEnded()
}
