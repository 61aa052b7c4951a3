package loss

import (
	"path"
	"time"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

// After a loss, a path may lead to another file than its author has left there. An fsync of that file must not
// vouch for the lost one.

// maxToldFiles limits the files that are remembered as told. If there are more, each may fail again.
const maxToldFiles = 1 << 18

// A Namesake is a file that an fsync has reached by its name.
type Namesake struct {
	Ino, Dir wire.Ino
	Name     string
	Born     wire.Time
	IsDir    bool
	ReadOnly bool // the caller cannot have written through this descriptor
}

// namesakes is guarded by the ledger's lock. A successor tells all files again.
type namesakes struct {
	latestOfSession map[uint32]*record  // among the losses that may have changed where a path leads
	told            map[wire.Ino]uint64 // the latest loss at the time when an fsync of the file failed
}

func (n *namesakes) index(r *record) {
	if !r.FailsSyncs || r.By.Session == 0 || !r.mayRedirectPaths() {
		return
	}
	if n.latestOfSession == nil {
		n.latestOfSession = map[uint32]*record{}
	}
	n.latestOfSession[r.By.Session] = r
}

func (n *namesakes) tell(ino wire.Ino, upTo uint64) {
	if n.told == nil || len(n.told) == maxToldFiles {
		n.told = map[wire.Ino]uint64{}
	}
	n.told[ino] = upTo
}

// trust spares a file the error of Displaced for the losses so far.
func (l *Ledger) trust(ino wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last > 0 {
		l.namesakes.tell(ino, l.last)
	}
}

// FileFailed records that the fsync of a file has told a session of its losses so far.
func (l *Ledger) FileFailed(caller author.Author) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.namesakes.latestOfSession[caller.Session]; r != nil {
		r.toldByFile = true
	}
}

// Displaced returns the cause if the caller may take a file for one that is lost. It does so once for each file.
func (l *Ledger) Displaced(f Namesake, caller author.Author) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.displacedBy(f, caller)
	if r == nil {
		return nil
	}
	l.namesakes.tell(f.Ino, l.last)
	return r.failure()
}

func (l *Ledger) displacedBy(f Namesake, caller author.Author) *record {
	born := time.Unix(f.Born.Sec, int64(f.Born.Nsec)).UnixNano()
	isUntold := func(r *record) bool { return r != nil && l.namesakes.told[f.Ino] < r.Number }
	// Any directory or link on the path may have been lost, so the author's session doubts every older file. It may also
	// have made the path again, as `mkdir -p` and `>>` do, so it doubts any other until it has heard of the loss.
	if r := l.namesakes.latestOfSession[caller.Session]; isUntold(r) && f.ReadOnly && r.FailsSyncs && !r.SessionEnded {
		hasHeard := r.toldByFile || r.toldSessions[caller.Session]
		switch {
		case f.IsDir && !hasHeard && !r.toldByDirectory:
			r.toldByDirectory = true // which counts for no file, since SQLite ignores that error
			return r
		case !f.IsDir && (born < r.UnixNs || !hasHeard):
			r.toldByFile = true
			return r
		}
	}
	for _, r := range l.unreported[f.Dir] {
		if isUntold(r) && born < r.UnixNs && r.mayHaveNamed(f, caller) {
			return r
		}
	}
	return nil
}

// mayRedirectPaths also holds for lost data, since another host may have replaced that file, as logrotate does.
func (r *record) mayRedirectPaths() bool {
	return r.addsName() || r.what() == wire.OpRename.String() || r.what() == Data || r.Merged
}

func (r *record) addsName() bool {
	switch r.what() {
	case wire.OpCreate.String(), wire.OpMkdir.String(), wire.OpMknod.String(), wire.OpLink.String(), wire.OpSymlink.String():
		return true
	}
	return false
}

func (r *record) mayHaveNamed(f Namesake, caller author.Author) bool {
	if r.what() == wire.OpRename.String() { // the record lacks the new name
		return r.Unreported[1] == f.Dir && r.isOwn(caller)
	}
	return r.addsName() && path.Base(r.path) == f.Name
}
