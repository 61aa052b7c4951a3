package capstate

import "github.com/capstan-fs/capstan/client/internal/extent"

const (
	strideRecord   = 64 << 10 // larger records pay for a commit of their own
	strideAfter    = 8        // records in a row before turns are asked for
	worthwhileTurn = 8        // records
	maxStrideFail  = 5        // each failure quadruples strideAfter
)

// Stride recognises a host whose small records alternate with those of other hosts. No region can
// separate them, so it wants Fb, for which a few such hosts take turns.
type Stride struct {
	end      uint64 // of the last write
	run      uint16 // records in a row that have left a gap
	buffered uint8  // in this turn, up to worthwhileTurn
	failures uint8
}

// WantsTurns reports whether the host wants Fb.
func (s *Stride) WantsTurns() bool { return s.run >= strideAfter<<(2*s.failures) }

// Wrote notes a write, and reports whether WantsTurns has changed.
func (s *Stride) Wrote(r extent.Range, buffered bool) (changed bool) {
	before := s.WantsTurns()
	switch {
	case r.Off <= s.end || r.Off > s.end+claimGap || r.Len() > strideRecord:
		s.Break()
	case before && buffered:
		s.buffered = min(s.buffered+1, worthwhileTurn)
	case !before && !buffered:
		s.run++
	}
	s.end = r.End
	return before != s.WantsTurns()
}

// Break follows a call after which buffering would not pay, such as fsync.
func (s *Stride) Break() { s.run, s.buffered = 0, 0 }

// TurnEnded follows the loss of Fb. Hosts that wait for each other write little in a turn.
func (s *Stride) TurnEnded() {
	if s.WantsTurns() && s.buffered > 0 && s.buffered < worthwhileTurn {
		s.run, s.failures = 0, min(s.failures+1, maxStrideFail)
	}
	s.buffered = 0
}
