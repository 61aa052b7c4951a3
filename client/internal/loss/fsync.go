package loss

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

func (l *Ledger) noteUnreported() { l.anyUnreported.Store(len(l.unreported)+len(l.merged) > 0) }

// AnyUnreported reports whether Unreported may return an error.
func (l *Ledger) AnyUnreported() bool { return l.anyUnreported.Load() }

// Unreported returns the cause if an inode has suffered a loss that no fsync has reported. A merged record
// counts for every inode that was born before it, for as long as it fails syncs.
func (l *Ledger) Unreported(ino wire.Ino, born wire.Time) error {
	if !l.AnyUnreported() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if records := l.unreported[ino]; len(records) > 0 {
		return records[len(records)-1].failure()
	}
	for _, r := range l.merged {
		if born.Before(r.Before) && !r.toldToUser() {
			return r.failure()
		}
	}
	return nil
}

// Fsynced records that an fsync of a file has failed for a caller.
func (l *Ledger) Fsynced(ino wire.Ino, caller author.Author) {
	l.trust(ino)
	l.endUnreported(ino, func(r *record) bool {
		// A program in another session of that user may not pass the error on.
		r.ToldUser = r.ToldUser || !r.Merged && r.author().Resembles(caller)
		return true
	})
}

// Reported ends the errors of an inode, but frees no sync. It follows a failure that the caller may ignore, as SQLite
// does for the fsync of a directory, and the failed rename of an inode that has no fsync.
func (l *Ledger) Reported(ino wire.Ino) {
	l.trust(ino)
	l.endUnreported(ino, func(*record) bool { return true })
}

// Closed reports whether the close of a handle must fail that was opened for writing after a loss. Only the
// first such close does.
func (l *Ledger) Closed(ino wire.Ino) (fails bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.unreported[ino] {
		fails = fails || !r.ToldCloser
		r.ToldCloser = true
	}
	return fails
}

// Emptied records that a file was truncated to nothing, so that no earlier loss concerns its contents any more.
func (l *Ledger) Emptied(ino wire.Ino) {
	l.trust(ino)
	l.endUnreported(ino, func(r *record) bool {
		r.outlivesContents = true
		return r.what() == Data || r.what() == Attrs || r.what() == wire.OpRename.String()
	})
}

// RenameFailed records that a loss has kept a file from replacing another. If the file has been emptied, only
// attributes are missing, and that one failure tells of them. Otherwise a job with a fixed temporary name would never recover.
func (l *Ledger) RenameFailed(ino wire.Ino) {
	l.endUnreported(ino, func(r *record) bool { return r.outlivesContents })
}

func (l *Ledger) endUnreported(ino wire.Ino, match func(*record) bool) {
	if !l.AnyUnreported() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var left []*record
	for _, r := range l.unreported[ino] {
		if !match(r) {
			left = append(left, r)
			continue
		}
		for i, other := range r.Unreported {
			if other == ino {
				r.Unreported[i] = 0
			}
		}
	}
	if len(left) > 0 {
		l.unreported[ino] = left
	} else {
		delete(l.unreported, ino)
	}
	l.noteUnreported()
}

// Guarded reports whether a file lacks buffered writes of which no fsync has told. A database would take the older
// data for its own, and build further transactions on it.
func (l *Ledger) Guarded(ino wire.Ino) bool {
	if !l.AnyUnreported() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.unreported[ino], func(r *record) bool { return r.Guards })
}

// Unguard follows when the users of a file learn of its loss in another way.
func (l *Ledger) Unguard(ino wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.unreported[ino] {
		r.Guards = false
	}
}
