package claims

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// maxWritten limits the files whose evicted writers are known. Further ones are not watched.
const maxWritten = 1 << 16

// writers knows the files for which absent clients may have data. It serves mounts before version 0.6.0,
// which claim their data only after their deletions. It is not journaled.
type writers struct {
	of        map[wire.Ino][]uint64 // sessions
	overtaken map[uint64]bool       // by session, so at most MaxAbsences
}

// NoteWriter records that an evicted session was writing a file.
func (l *Ledger) NoteWriter(ino wire.Ino, session uint64) {
	w := &l.writers
	if l.absent[session] != nil && len(w.of) < maxWritten && !slices.Contains(w.of[ino], session) {
		w.of[ino] = append(w.of[ino], session)
	}
}

// NoteChange follows a change of an inode. changedSince is its record's method.
func (l *Ledger) NoteChange(ino wire.Ino, changedSince func(fence wire.Epoch) bool) {
	for _, session := range l.writers.of[ino] {
		if changedSince(l.absent[session].Fence) {
			l.writers.overtaken[session] = true
		}
	}
}

// Overtaken reports whether another client has changed a file that an evicted session was writing.
// changing reports a change that has not reached the rank yet.
func (l *Ledger) Overtaken(session uint64, changing func(wire.Ino) bool) bool {
	for ino, sessions := range l.writers.of {
		if slices.Contains(sessions, session) && changing(ino) {
			return true
		}
	}
	return l.writers.overtaken[session]
}

// forgetWriters drops those whose absence has ended.
func (l *Ledger) forgetWriters() {
	ended := func(session uint64) bool { return l.absent[session] == nil }
	for ino, sessions := range l.writers.of {
		l.writers.of[ino] = slices.DeleteFunc(sessions, ended)
		if len(l.writers.of[ino]) == 0 {
			delete(l.writers.of, ino)
		}
	}
	for session := range l.writers.overtaken {
		if ended(session) {
			delete(l.writers.overtaken, session)
		}
	}
}
