package loss

import (
	"maps"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// Any session that is running when the author's session ends may have waited for it, as a job does for its step.
// So each of those gets the error of a sync at least once.

// sessions lists the processes of each session. Records share such a map, and never change it.
type sessions = map[uint32][]uint32

// hasYetToTell reports whether a session is still owed the error.
func (r *record) hasYetToTell(session uint32) bool {
	return session != 0 && len(r.sessionsAtEnd[session]) > 0 && !r.toldSessions[session]
}

// endSession notes which sessions have outlived the author's.
func (r *record) endSession(running sessions) {
	r.sessionsAtEnd = running
	r.saveUntold()
	r.SessionEnded = true
}

// tellSession needs no limit for the sessions that were running at the end. If it forgets another one, that
// only gets the error again.
func (r *record) tellSession(session uint32) {
	owed := r.hasYetToTell(session)
	if !owed && len(r.toldSessions) >= maxTold {
		return
	}
	if r.toldSessions == nil {
		r.toldSessions = map[uint32]bool{}
	}
	r.toldSessions[session] = true
	if owed {
		r.saveUntold()
	}
}

func (r *record) saveUntold() {
	var untold mountstate.SessionSet
	for session := range r.sessionsAtEnd {
		if r.hasYetToTell(session) {
			untold.Add(session)
		}
	}
	r.Untold = untold
}

// lacksSessions reports whether only the saved set says who is owed the error, as after a takeover.
func (r *record) lacksSessions() bool {
	return r.FailsSyncs && r.sessionsAtEnd == nil && r.Untold != mountstate.SessionSet{}
}

// restoreSessions may include some that were told already, or have begun since.
func (r *record) restoreSessions(running sessions, shared map[mountstate.SessionSet]sessions) {
	if shared[r.Untold] == nil {
		owed := maps.Clone(running)
		maps.DeleteFunc(owed, func(session uint32, _ []uint32) bool { return !r.Untold.MayHave(session) })
		shared[r.Untold] = owed
	}
	r.sessionsAtEnd = shared[r.Untold]
}
