package loss

import (
	"cmp"
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// MirrorIn takes over the ledger in a mount's state, and keeps further records there. It precedes any Add.
func (l *Ledger) MirrorIn(state *mountstate.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mirror = &state.Losses
	l.records = nil
	for _, saved := range l.mirror.All() {
		l.records = append(l.records, &record{Loss: saved, path: mountstate.Text(saved.Path[:]), cause: errors.New(mountstate.Text(saved.Cause[:]))})
		l.last = max(l.last, saved.Number)
		if saved.Announced {
			l.announced = max(l.announced, saved.Number)
		}
	}
	slices.SortStableFunc(l.records, func(a, b *record) int { return cmp.Compare(a.Number, b.Number) })
	l.omitted = l.last
	for range l.losses() {
		l.omitted--
	}
	for _, old := range state.Stops.All() {
		l.last++
		l.store(mountstate.Loss{Number: l.last, Ino: old.File, OpenFile: old.File, Before: old.At, Stops: true, OfHost: old.OfHost,
			By: mountstate.Program{UID: old.UID, Thread: old.Thread, Session: old.Session}}, "", ErrLost)
		state.Stops.Remove(old)
	}
	l.reindex()
}

// failure is the error of a call that reports a record. It keeps its kind when only the text of the cause is known.
func (r *record) failure() error {
	switch {
	case errors.Is(r.cause, ErrLost), r.Errno != 0 && errors.Is(r.cause, syscall.Errno(r.Errno)):
		return r.cause
	case r.Errno != 0:
		return &restoredError{text: r.cause.Error(), kind: syscall.Errno(r.Errno)}
	}
	return &restoredError{text: r.cause.Error(), kind: ErrLost}
}

type restoredError struct {
	text string
	kind error
}

func (e *restoredError) Error() string { return e.text }
func (e *restoredError) Unwrap() error { return e.kind }
