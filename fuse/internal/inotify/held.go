package inotify

import (
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// ErrHeldBack from a Kernel says that the arrival of a name would harm a program now. Watchers have got a
// weaker event instead.
var ErrHeldBack = errors.New("the name is in use")

const (
	// maxHeld limits the arrivals that wait. Further ones keep their weaker event.
	maxHeld = 1 << 16
	// The pause before each attempt doubles. The first lets a program that has just found the name start up.
	firstHeldPause = time.Second
	maxHeldPause   = 16 * time.Second
)

type watchedName struct {
	watched wire.Ino
	name    string
}

// heldArrival waits until it does no harm. It is not saved, so a takeover leaves the weaker event.
type heldArrival struct {
	change wire.Change
	due    time.Time
	pause  time.Duration
}

func (f *Follower) holdBack(watched wire.Ino, c wire.Change) {
	if len(f.held) < maxHeld {
		c.Kinds &= wire.ChangeArrives
		f.held[watchedName{watched, c.Name}] = &heldArrival{change: c, due: time.Now().Add(firstHeldPause), pause: firstHeldPause}
	}
}

// supersede follows each change. One that replaces or removes a name ends the wait of its arrival.
func (f *Follower) supersede(watched wire.Ino, c wire.Change) {
	if c.Kinds&(wire.ChangeArrives|wire.ChangeDeparts) != 0 {
		delete(f.held, watchedName{watched, c.Name})
	}
}

// retryHeld tries some of the arrivals that are due, and reports whether there may be more.
func (f *Follower) retryHeld() (more bool) {
	defer f.kernel.Rest()
	tried, now := 0, time.Now()
	for key, h := range f.held {
		if now.Before(h.due) {
			continue
		}
		if tried++; tried > eventsAtOnce {
			return true
		}
		if f.arrive(key.watched, h.change) {
			delete(f.held, key)
		} else {
			h.pause = min(2*h.pause, maxHeldPause)
			h.due = now.Add(h.pause)
		}
	}
	return false
}

// arrive reports whether nothing is left to do. A directory that has a watch of its own needs no arrival,
// which that watch would take for a move.
func (f *Follower) arrive(watched wire.Ino, c wire.Change) (done bool) {
	w := f.watches[watched]
	if w == nil || w.removed || c.Type == syscall.S_IFDIR && f.watches[c.Ino] != nil {
		return true
	}
	done = true
	for _, handle := range w.handles {
		if err := f.kernel.Arrive(handle, c); errors.Is(err, ErrHeldBack) {
			done = false
		} else if err != nil {
			f.replayedAs(watched, w, c, err)
		}
	}
	return done
}
