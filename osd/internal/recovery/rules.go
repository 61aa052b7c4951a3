package recovery

import (
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
)

// learnerRules are the parts of a learner's protocol that a seeded bug replaces.
type learnerRules struct {
	// mayUseLog reports whether the objects are where the log ends, so that entries can fill the rest.
	mayUseLog func() bool
	// diverges reports whether an entry that is cut has left its object in a wrong state.
	diverges func(*pglog.Entry) bool
	// behindCopies reports whether the copies contain entries that the log lacks.
	behindCopies func() bool
	// behindPartial reports the same of the object that has come in parts.
	behindPartial func() bool
	// partialChange is what an entry does to that object.
	partialChange func(*pglog.Entry) object.Change
}

func newLearnerRules(l *Learner) learnerRules {
	return learnerRules{
		mayUseLog:     l.Whole,
		diverges:      (*pglog.Entry).Changes,
		behindCopies:  func() bool { return l.Log.Last().Less(l.newest) },
		behindPartial: func() bool { return l.Log.Last().Less(l.partial.upto) },
		partialChange: (*pglog.Entry).Change,
	}
}
