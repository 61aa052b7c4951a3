package why

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
)

// Bounds on following waits between ranks, where each may lead to many.
const (
	maxRankLinks = 4
	maxRankDepth = 6
)

// rankOf returns the rank that a mount's operation waits for, or 0. It is read from the text,
// because that is where mounts of every release report it.
func rankOf(w *client.Waiting) (rank int32) {
	if _, err := fmt.Sscanf(w.On, "mds rank %d", &rank); err != nil {
		return 0
	}
	return rank
}

// rank returns what a rank reported, or nil if it did not answer.
func (s *snapshot) rank(n int32) *mdsserver.Waits {
	for _, r := range s.ranks {
		if r.Rank == n {
			return r
		}
	}
	return nil
}

// rankStalled explains why a rank serves nobody. It returns nil for a rank that serves.
func (s *snapshot) rankStalled(n int32) []*Link {
	switch r := s.rank(n); {
	case r == nil:
		return s.rankState(n)
	case r.LeaseMs <= 0 || r.Held > 0:
		return []*Link{{At: s.at(r.Daemon), On: s.monitors(),
			What: fmt.Sprintf("may not answer for rank %d: the monitors have not acknowledged its beacons, its lease ended %d ms ago; %d messages are held", n, -r.LeaseMs, r.Held)}}
	case !serves(r.State):
		return s.rankState(n)
	}
	return nil
}

// acrossRanks follows w, a wait of rank from, into the rank that it waits for.
func (s *snapshot) acrossRanks(from, to int32, w *mds.Wait, seen []*mds.Wait) []*Link {
	if stalled := s.rankStalled(to); stalled != nil || len(seen) >= maxRankDepth {
		return stalled
	}
	r := s.rank(to)
	follow := func(match func(*mds.Wait) bool) (links []*Link) {
		for i := range r.Waits {
			if x := &r.Waits[i]; len(links) < maxRankLinks && match(x) && !slices.Contains(seen, x) {
				links = append(links, s.rankWait(r, x, seen))
			}
		}
		return links
	}
	if links := follow(func(x *mds.Wait) bool {
		return slices.Contains(x.ForRanks, from) || x.Kind == "ask" && x.Ino == w.Ino
	}); links != nil {
		return links
	}
	// Lock messages and statistics between ranks park no request that would identify them.
	causes := follow(func(x *mds.Wait) bool { return x.Kind == "ask" || x.Tid == 0 })
	if r.Journal.InFlight > 0 {
		causes = append(causes, s.journal(r, ""))
	}
	if causes == nil {
		return []*Link{{At: r.Daemon, What: "waits for nothing: the message is in transit, or the ranks cannot reach each other"}}
	}
	return []*Link{{At: r.Daemon, What: "has parked no request for it; these waits may be the cause", On: causes}}
}
