package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// watchLeader starts an election as soon as the leader has been silent for the timeout. Raft alone
// looks at random times, and takes up to three times as long. The voters take turns, so that they
// do not split the vote.
func (d *Daemon) watchLeader() {
	r, timeout := d.raft.Load(), d.cfg.RaftTimeout
	for wait := timeout; d.sleep(wait); {
		wait = timeout
		leader := d.Leader()
		if r.State() != raft.Follower || leader == "" {
			continue
		}
		heirs := slices.DeleteFunc(d.Quorum(), func(m QuorumMember) bool { return !m.Voter || nameOf(m.Member) == leader })
		turn := slices.IndexFunc(heirs, func(m QuorumMember) bool { return m.Member == d.member })
		if turn < 0 {
			continue
		}
		if left := timeout + time.Duration(turn)*timeout/4 - time.Since(r.LastContact()); left > 0 {
			wait = min(left, timeout)
		} else if err := d.checkLeaderNow(); err != nil {
			d.log.Warn().Err(err).Msg("cannot hasten the election")
		}
	}
}

// checkLeaderNow uses that Raft checks for a leader at once when its heartbeat timeout is lowered,
// by however little.
func (d *Daemon) checkLeaderNow() error {
	r := d.raft.Load()
	c := r.ReloadableConfig()
	for _, c.HeartbeatTimeout = range []time.Duration{d.cfg.RaftTimeout, d.cfg.RaftTimeout - 1} {
		if err := r.ReloadConfig(c); err != nil {
			return err
		}
	}
	return nil
}

// HandOver makes another voter the leader, so that a planned stop needs no election. It does
// nothing on a follower or a sole voter.
func (d *Daemon) HandOver() error {
	d.finishEvents()
	r := d.raft.Load()
	heir := func(m QuorumMember) bool { return m.Voter && m.Member != d.member }
	if r == nil || r.State() != raft.Leader || !slices.ContainsFunc(d.Quorum(), heir) {
		return nil
	}
	if err := d.await(r.LeadershipTransfer()); err != nil {
		return fmt.Errorf("mon.%s: hand over the leadership: %w", d.cfg.Name, err)
	}
	return nil
}

// RequestPreVote implements raft.WithPreVote.
func (t *witnessTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !t.abstention.mayStand() {
		return errYielded
	}
	if err := t.askPreVote(id, to, req, resp); err != nil {
		return err
	}
	// This request has no room for a claim, so an estranged monitor answers it. Raft would adopt its term.
	if resp.Term > req.Term && t.foreign.refuses(string(id)) {
		return errEstranged
	}
	if !resp.Granted {
		return nil
	}
	return t.checkConsent(id, req)
}

func (t *witnessTransport) askPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return pastStaleStreams(func() error { return t.NetworkTransport.RequestPreVote(id, to, req, resp) })
}

// RequestVote implements raft.Transport.
func (t *witnessTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	claiming := *req
	claiming.Candidate = t.claim() //nolint:staticcheck // see claim
	return pastStaleStreams(func() error { return t.NetworkTransport.RequestVote(id, to, &claiming, resp) })
}

// pooledStreams is how many idle streams Raft keeps for each peer.
const pooledStreams = 3

// pastStaleStreams repeats a request that fails at once. The pool may hold streams to a peer that
// has restarted, and each would cost an election timeout.
func pastStaleStreams(request func() error) error {
	began, err := time.Now(), request()
	for n := 0; err != nil && n < pooledStreams && time.Since(began) < askTimeout; n++ {
		err = request()
	}
	return err
}
