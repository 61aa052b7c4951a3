package loss

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnaccepted is the result of a sync after a loss.
var ErrUnaccepted = errors.New("changes are lost")

// maxTold is how many users are told of a loss if its own user is not known.
const maxTold = 64

func withTold(told []uint32, id uint32) []uint32 {
	if len(told) == maxTold || slices.Contains(told, id) {
		return told
	}
	return append(told, id)
}

// Asker is a caller who syncs, lists or accepts.
type Asker struct {
	author.Author
	User  uint32 // also where Author has AnyUser
	Admin bool   // all losses of the mount concern this caller
	Alone bool   // the caller is the client's only program, so a failed sync has told everybody
}

// isOwn reports whether a loss is of the caller's user or session. On a volume, where users are not told
// apart, every loss is.
func (r *record) isOwn(caller author.Author) bool { return r.author().SharesUserOrSession(caller) }

func (r *record) concerns(a Asker) bool { return a.Admin || r.isOwn(a.Author) }

// mayServe reports whether the change may have been made for the caller, who has not been told yet. sudo and
// containers run a command as any user, and in a session of its own.
func (r *record) mayServe(a Asker) bool { return r.hasYetToTell(a.Session) }

// authorIsGone is also true where the session cannot be followed, so that no error lasts for ever.
func (r *record) authorIsGone() bool { return r.SessionEnded || !r.OfHost || r.By.Session == 0 }

func (r *record) toldToUser() bool { return r.ToldUser && r.authorIsGone() }

// mayBeAnotherUsers is for a volume, where only the owner of the file hints at the author's user.
func (r *record) mayBeAnotherUsers(a Asker) bool {
	return !a.Admin && r.By.UID == author.AnyUser && r.OfHost && r.Owner != a.User && r.By.Session != a.Session
}

// failsSyncOf decides for one record. An administrator's sync does not tell the user.
func (r *record) failsSyncOf(a Asker) bool {
	if !r.FailsSyncs || !r.concerns(a) && !r.mayServe(a) || slices.Contains(r.acceptingUsers, a.User) {
		return false
	}
	if r.hasYetToTell(a.Session) {
		return true
	}
	if r.By.UID == author.AnyUser && r.OfHost && len(r.toldUsers) < maxTold { // each user may be the author
		return !r.authorIsGone() || !slices.Contains(r.toldUsers, a.User)
	}
	if r.toldToUser() {
		return false
	}
	return r.isOwn(a.Author) || !r.ToldAdmin || !r.authorIsGone()
}

// Vouch returns an error if a sync must fail for a caller. With tell, the caller will see that error.
func (l *Ledger) Vouch(a Asker, tell bool) error {
	l.Sweep()
	l.mu.Lock()
	defer l.mu.Unlock()
	var last *record
	count := 0
	for _, r := range l.records {
		if !r.failsSyncOf(a) {
			continue
		}
		if last == nil || last.Number != r.Number {
			count++
		}
		last = r
		if tell {
			r.ToldUser = r.ToldUser || r.isOwn(a.Author) || !r.OfHost && a.Thread == 0
			r.ToldAdmin = r.ToldAdmin || a.Admin
			r.tellSession(a.Session)
			if r.By.UID == author.AnyUser {
				r.toldUsers = withTold(r.toldUsers, a.User)
			}
		}
		if tell && a.Alone {
			r.FailsSyncs = false
			r.Stops = false
		}
	}
	if last == nil {
		return nil
	}
	if tell && a.Alone {
		l.reindex()
	}
	return fmt.Errorf("%w (%d in all), the last because %w", ErrUnaccepted, count, last.failure())
}

// Pending counts the losses that would fail somebody's sync.
func (l *Ledger) Pending() (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for authors := range l.losses() {
		if slices.ContainsFunc(authors, func(r *record) bool { return r.FailsSyncs && !r.toldToUser() }) {
			count++
		}
	}
	return count
}

// AcceptAll ends the effects of all losses that concern a caller, and counts those that had any. A loss
// that may be another user's only stops failing the syncs of the caller's user.
func (l *Ledger) AcceptAll(a Asker) int {
	return l.accept(func(r *record) bool {
		if r.mayServe(a) {
			r.tellSession(a.Session)
		}
		if r.mayBeAnotherUsers(a) {
			r.acceptingUsers = withTold(r.acceptingUsers, a.User)
			return false
		}
		return r.concerns(a)
	})
}

// Accept is AcceptAll for the losses of the caller's program.
func (l *Ledger) Accept(caller author.Author) int {
	related := map[author.Author]bool{}
	l.mu.Lock()
	for _, r := range l.records {
		related[r.author()] = false
	}
	l.mu.Unlock()
	var p author.Processes
	for by := range related {
		related[by] = p.Related(caller, by)
	}
	return l.accept(func(r *record) bool { return related[r.author()] })
}

func (l *Ledger) accept(match func(*record) bool) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var counted uint64
	for _, r := range l.records {
		if !match(r) {
			continue
		}
		if r.hasEffect() && r.Number != counted {
			count++
			counted = r.Number
		}
		r.FailsSyncs = false
		r.Stops = false
		r.Unreported = [3]wire.Ino{}
	}
	l.reindex()
	return count
}

func (r *record) awaitsSessionEnd() bool { return (r.FailsSyncs || r.Stops) && !r.authorIsGone() }

// sweep notes the sessions that have no process left, before another session gets their number. That ends
// their stops.
func (l *Ledger) sweep() error {
	l.mu.Lock()
	awaited := map[uint32]bool{}
	for _, r := range l.records {
		if r.awaitsSessionEnd() {
			awaited[r.By.Session] = true
		}
	}
	waiting := len(awaited) > 0 || slices.ContainsFunc(l.records, (*record).lacksSessions)
	upTo := l.last
	l.mu.Unlock()
	if !waiting {
		return nil
	}
	members, err := author.Sessions()
	if err != nil {
		return fmt.Errorf("tell whether the programs that have lost changes have ended: %w", err)
	}
	var p author.Processes
	for session := range awaited { // a container's first process may never reap its zombies
		if !slices.ContainsFunc(members[session], func(pid uint32) bool { return p.Runs(author.Author{Thread: pid}) }) {
			delete(members, session)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	restored := map[mountstate.SessionSet]sessions{}
	for _, r := range l.records {
		if r.lacksSessions() {
			r.restoreSessions(members, restored)
		}
		if r.Number <= upTo && r.awaitsSessionEnd() && len(members[r.By.Session]) == 0 {
			r.Stops = false
			r.endSession(members)
			l.stops = nil
		}
	}
	l.currentStops()
	return nil
}

// Sweep ends what lasts only as long as a session.
func (l *Ledger) Sweep() {
	if err := l.sweep(); err != nil {
		l.Log.Warn().Err(err).Msg("losses last until they are accepted")
	}
}
