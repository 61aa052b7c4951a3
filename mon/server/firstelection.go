package server

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Raft assumes that a store keeps what it has acknowledged. If one has gone back in time, its monitor and
// a lagging one can elect a leader without a change that only the third still has. That needs an election
// among monitors that have all restarted, as after a power cut. So until a restarted monitor has heard of
// a leader, it stands only with the consent of every voter, which shows that none has a newer log.
//
// It asks with Raft's pre-vote, which changes nothing and which every release answers. Nothing is stored,
// so a crash begins the wait anew. A voter that is dead or cut off delays the election by the patience,
// after which a majority decides as usual.

// firstElectionPatience is in election timeouts. It ends before a damaged monitor gives up waiting for the
// quorum of the others. Only tests change it.
var firstElectionPatience time.Duration = 6

var errNotUnanimous = errors.New("after a restart, this monitor waits for the consent of every voter")

// firstElection is the time in which a restarted monitor needs the consent of all.
type firstElection struct {
	until time.Time // zero: the store is new
	// voters lists the other voters, and none once this monitor has followed a leader, or has been one.
	voters func() []QuorumMember
}

func (d *Daemon) newFirstElection() firstElection {
	if !d.has {
		return firstElection{}
	}
	return firstElection{until: time.Now().Add(firstElectionPatience * d.cfg.RaftTimeout), voters: func() (others []QuorumMember) {
		if r := d.raft.Load(); r == nil || !r.LastContact().IsZero() {
			return nil
		}
		for _, m := range d.Quorum() {
			if m.Voter && m.Member != d.member {
				others = append(others, m)
			}
		}
		return others
	}}
}

// checkConsent fails unless the voters other than granted, which has done so, grant the pre-vote too.
func (t *witnessTransport) checkConsent(granted raft.ServerID, req *raft.RequestPreVoteRequest) error {
	if time.Now().After(t.first.until) {
		return nil
	}
	for _, m := range t.first.voters() {
		id := raft.ServerID(m.Member)
		if id == granted {
			continue
		}
		var resp raft.RequestPreVoteResponse
		if err := t.askPreVote(id, raft.ServerAddress(m.Addr), req, &resp); err != nil || !resp.Granted {
			return errNotUnanimous
		}
	}
	return nil
}
