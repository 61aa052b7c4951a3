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
	s.Start(true, false)
	s.run.onlyReadBack = true
}
