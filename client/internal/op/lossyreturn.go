package op

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

// A deletion reaches the mount as a lookup and then an unlink, and `rm a b` as several. If the first request
// waits through an outage, the others look like new calls. So a thread that has waited for at least
// heldUpAfter counts as waiting for heldUpFor after the return. So do its descendants, such as the rm of a shell
// that has waited in a glob.
const (
	heldUpAfter = 2 * time.Second
	heldUpFor   = int64(3 * time.Second)
)

// reportsLoss lists the kernel's requests that fail if their program has lost changes. Any other request may be
// the first of a removal: GNU rm begins with statfs, and truncate with an open.
var reportsLoss = []string{"WRITE", "FSYNC", "FSYNCDIR", "SYNCFS", "SETLK", "SETLKW"}

// A lossyReturn is a reclaim that has lost something.
type lossyReturn struct {
	reclaims uint64 // that had ended with it
	cuts     author.Cuts
	at       wire.Time       // zero if it has lost only locks
	threads  map[uint32]bool // that were on their way to a removal, perhaps
	until    int64           // when those threads stop counting as waiting
}

// Reclaimed ends a reclaim, and takes over its cuts. It needs an exclusive operation.
func (e *Env) Reclaimed(cuts author.Cuts, lostChanges bool) {
	e.reclaims++
	if len(cuts) == 0 && !lostChanges {
		return
	}
	e.lossy = lossyReturn{reclaims: e.reclaims, cuts: cuts}
	if !lostChanges {
		return
	}
	e.lossy.at = e.Wall()
	e.lossy.until = e.Now() + heldUpFor
	e.lossy.threads = map[uint32]bool{}
	for _, w := range e.Waits.All() {
		if w.PID != 0 && time.Since(w.Since) >= heldUpAfter && !slices.Contains(reportsLoss, w.Op) {
			e.lossy.threads[w.PID] = true
		}
	}
}

// heldUp reports whether a call has waited through the last reclaim that lost changes.
func (e *Env) heldUp(call Intent) bool {
	if e.lossy.at == (wire.Time{}) {
		return false
	}
	if call.reclaims < e.lossy.reclaims {
		return true
	}
	if len(e.lossy.threads) == 0 || call.By.Thread == 0 || e.Now() >= e.lossy.until {
		return false
	}
	var processes author.Processes
	hasWaited := func(thread uint32) bool { return e.lossy.threads[thread] }
	return hasWaited(call.By.Thread) || slices.ContainsFunc(processes.Ancestry(call.By.Thread), hasWaited)
}
