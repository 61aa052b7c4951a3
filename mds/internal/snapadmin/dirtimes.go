package snapadmin

import (
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// dirTimes holds back the reply to a new or deleted snapshot until no other host can show the old times of
// its .snap directory.
type dirTimes struct {
	leases  leases[wire.Ino]
	replies agenda.Agenda[func()]
	due     timer.Timer
}

// delaying wraps the reply to a change of the snapshots of roots.
func (t *dirTimes) delaying(e *env.Env, roots []wire.Ino, session uint64, done reply) reply {
	return func(code errno.Code, out wire.SnapReply) {
		var until int64
		for _, root := range roots {
			until = max(until, t.leases.othersEnd(root, session))
		}
		if code != errno.OK || until <= e.Now {
			done(code, out)
			return
		}
		t.replies.Add(until, func() { done(code, out) })
		e.Timers.Set(&t.due, t.replies.Next())
	}
}

func (t *dirTimes) run(e *env.Env) {
	if !t.due.Due(e.Now) {
		return
	}
	e.Timers.Stop(&t.due)
	for t.replies.Next() <= e.Now {
		_, send := t.replies.Take()
		send()
	}
	if t.replies.Len() > 0 {
		e.Timers.Set(&t.due, t.replies.Next())
	}
}
