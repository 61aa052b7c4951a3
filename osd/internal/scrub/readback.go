package scrub

// readBack is the deep scrub that former members wait for before they delete their copies (R12). Any
// that lies wholly within the interval will do.
type readBack struct{ wanted, done bool }

// WantReadBack asks for that scrub, and reports whether it has finished.
func (s *Scrubber) WantReadBack() bool {
	s.readBack.wanted = true
	return s.readBack.done
}

// ReadBackDue reports whether a former member waits for that scrub.
func (s *Scrubber) ReadBackDue() bool { return s.readBack.wanted && !s.readBack.done }

// StartReadBack begins it on an active primary.
func (s *Scrubber) StartReadBack() {
	s.startAfter("", true, false)
	s.run.onlyReadBack = true
}

func (s *Scrubber) finishReadBack() {
	s.readBack.done = true
	if r := s.record; r.unread && len(s.Set.Learners) == 0 {
		r.unread = false
		s.save(r)
	}
}

// LearnerStarted gives a learner the record. If it is to copy objects, the PG counts as unread until
// the next read-back or whole deep scrub, also under other primaries.
func (s *Scrubber) LearnerStarted(copiesObjects bool) {
	r := s.record
	r.unread = r.unread || copiesObjects
	if r.unread {
		s.save(r)
	}
}

// Unread reports whether a copy of the PG has not been read since it was made.
func (s *Scrubber) Unread() bool { return s.record.unread }
