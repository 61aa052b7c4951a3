package scrub

// The holders check a PG's shards beside the scrub of its replicas, and often for much longer. A deep scrub counts
// as done only when both parts have seen everything.

// retriesPerPeriod is how often in a period a deep scrub is repeated while holders do not answer.
const retriesPerPeriod = 8

// Shards is what a scrub needs of package coder.
type Shards interface {
	// Scrub begins to check the shards of the objects after a name.
	Scrub(deep bool, after string)
	// Checked returns the name up to which every shard has been checked. Without gaps, that is all of them in the end.
	Checked() (upTo string, running, gaps bool)
}

// settleShards ends a deep scrub whose replicas are compared, if its shards are checked too.
func (s *Scrubber) settleShards() {
	if !s.awaitsShards {
		return
	}
	upTo, running, gaps := s.Shards.Checked()
	s.awaitsShards = running
	switch {
	case running && s.env.Now-s.savedAt < saveEveryNs:
	case running:
		s.saveCursor(upTo)
	case gaps:
		s.failedAt = s.env.Unix
		s.saveCursor(upTo)
	default:
		s.failedAt = 0
		s.save(record{scrubbed: true, at: s.env.Unix, unread: s.record.unread})
	}
}

// cursor returns the name up to which both parts of the running scrub have come.
func (s *Scrubber) cursor() string {
	if upTo, running, gaps := s.Shards.Checked(); running || gaps {
		return min(upTo, s.run.after)
	}
	return s.run.after
}
