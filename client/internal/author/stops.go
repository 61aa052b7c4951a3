package author

import (
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxStops limits the stops of a client. A further one widens the last.
	maxStops = 1024
	// maxStrangers limits the callers that are remembered as unrelated to every stop.
	maxStrangers = 4096
)

// A stop keeps a program that has lost a change from destroying older files. Any of those may be the
// original of what was lost.
type stop struct {
	mountstate.Stop
	saved *mountstate.Stop
}

func (s stop) loser() Author { return Author{UID: s.UID, Thread: s.Thread, Session: s.Session} }

// Stops has the stops of one client. The zero value is ready for use.
type Stops struct {
	any atomic.Bool

	mu     lock.Leaf
	mirror *mountstate.Table[mountstate.Stop]
	list   []stop // is replaced and never changed, since readers examine processes without mu
	// strangers spares other users and sessions the reads of /proc. It belongs to the present list.
	strangers map[Author]bool
}

// MirrorIn takes over the stops in state, and keeps further ones there for a successor process.
func (s *Stops) MirrorIn(state *mountstate.State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mirror = &state.Stops
	list := slices.Clone(s.list)
	for _, saved := range s.mirror.All() {
		list = append(list, stop{*saved, saved})
	}
	s.replace(list)
}

func (s *Stops) replace(list []stop) {
	s.list = list
	s.strangers = map[Author]bool{}
	s.any.Store(len(list) > 0)
}

// Add stops a program that has lost a change by the given time. file is the changed file, if closing
// that will report the loss, and else 0.
func (s *Stops) Add(p *Processes, by Author, file wire.Ino, at wire.Time) {
	added := mountstate.Stop{UID: by.UID, Session: by.Session, OfHost: by.Thread != 0, File: file, At: at}
	if p.runs(by) {
		added.Thread = p.get(by.Thread).pid // the process outlives its threads
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.list, func(old stop) bool {
		return old.loser() == stop{Stop: added}.loser() && old.File == file
	})
	if i >= 0 && s.list[i].At == at {
		return
	}
	if i < 0 && len(s.list) == maxStops {
		i = maxStops - 1
		both := either(s.list[i].loser(), by)
		added = mountstate.Stop{UID: both.UID, Session: both.Session, At: at}
	}
	list := append(slices.Clone(s.list), stop{added, s.mirror.Add(added)})
	if i >= 0 {
		s.mirror.Remove(list[i].saved)
		list = slices.Delete(list, i, i+1)
	}
	s.replace(list)
}

// Any reports whether some program is stopped.
func (s *Stops) Any() bool { return s.any.Load() }

// of returns the stops that concern a caller.
func (s *Stops) of(caller Author) []stop {
	if !s.Any() {
		return nil
	}
	s.mu.Lock()
	list, strangers := s.list, s.strangers
	known := strangers[caller]
	s.mu.Unlock()
	if known {
		return nil
	}
	var p Processes
	own := slices.DeleteFunc(slices.Clone(list), func(x stop) bool { return !p.Related(caller, x.loser()) })
	// One that resembles a loser is no stranger: it counts as that program once the loser has ended.
	if len(own) == 0 && !slices.ContainsFunc(list, func(x stop) bool { return caller.resembles(x.loser()) }) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(strangers) == maxStrangers {
			clear(strangers)
		}
		strangers[caller] = true
	}
	return own
}

// Protect reports whether a file that was made at the given time must be kept from a caller.
func (s *Stops) Protect(born wire.Time, from Author) bool {
	return slices.ContainsFunc(s.of(from), func(x stop) bool { return born.Before(x.At) })
}

// OpenFiles returns the files whose close would end a stop of the caller.
func (s *Stops) OpenFiles(caller Author) (files []wire.Ino) {
	for _, x := range s.of(caller) {
		if x.File != 0 {
			files = append(files, x.File)
		}
	}
	return files
}

// Reported ends the stops for a file that its opener has closed with an error.
func (s *Stops) Reported(file wire.Ino, opener Author) {
	s.end(slices.DeleteFunc(s.of(opener), func(x stop) bool { return x.File != file }))
}

// Accept ends the stops that concern a caller, and counts them.
func (s *Stops) Accept(caller Author) int { return s.end(s.of(caller)) }

// AcceptFor ends the stops of a user, or with AnyUser all, and counts them.
func (s *Stops) AcceptFor(uid uint32) int {
	return s.end(slices.DeleteFunc(s.all(), func(x stop) bool { return uid != AnyUser && x.UID != uid }))
}

// Sweep ends the stops of sessions that have no process left, before another session gets their number.
func (s *Stops) Sweep() error {
	stops := s.all()
	live, err := liveSessions()
	if err != nil {
		return err
	}
	s.end(slices.DeleteFunc(stops, func(x stop) bool { return !x.OfHost || x.Session == 0 || live[x.Session] }))
	return nil
}

func (s *Stops) all() []stop {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.list)
}

func (s *Stops) end(ended []stop) (count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var kept []stop
	for _, x := range s.list {
		if slices.Contains(ended, x) {
			s.mirror.Remove(x.saved)
			count++
		} else {
			kept = append(kept, x)
		}
	}
	s.replace(kept)
	return count
}
