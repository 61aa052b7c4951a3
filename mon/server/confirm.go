package server

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft's VerifyLeader cannot carry a lease. It counts the answers of non-voters, and answers to
// heartbeats that were sent before the call. So it only triggers heartbeats here, and the transport
// records who answers them.

// witnessTransport records when each peer last accepted this monitor as its leader.
type witnessTransport struct {
	*raft.NetworkTransport
	answered   chan struct{}
	abstention abstention
	first      firstElection
	vetting    *vetting
	founder    *founderGuard
	claim      func() []byte // see claim

	foreign *foreignTerms

	mu   sync.Mutex
	last map[raft.ServerID]witness
}

// witness says that a peer was still in term at some time after sent.
type witness struct {
	term uint64
	sent time.Time
}

func newWitnessTransport(t *raft.NetworkTransport) *witnessTransport {
	return &witnessTransport{NetworkTransport: t, answered: make(chan struct{}, 1), last: map[raft.ServerID]witness{}}
}

// AppendEntries implements raft.Transport.
func (t *witnessTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !t.abstention.mayLead(req.Term) {
		return errYielded
	}
	w := witness{req.Term, time.Now()}
	claiming := *req
	claiming.Leader = t.claim() //nolint:staticcheck // see claim
	err := t.founder.send(id, req.Term, func() error { return t.NetworkTransport.AppendEntries(id, to, &claiming, resp) })
	if err == nil && resp.Term <= w.term {
		t.record(id, w)
	}
	return err
}

func (t *witnessTransport) record(id raft.ServerID, w witness) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.sent.After(t.last[id].sent) {
		t.last[id] = w
	}
	poke(t.answered)
}

// lastAnswer is when the last request that a peer has accepted was sent.
func (t *witnessTransport) lastAnswer(id raft.ServerID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last[id].sent
}

// majority reports whether most voters were in the term of want after its time. self counts as one.
func (t *witnessTransport) majority(members []QuorumMember, self string, want witness) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	voters, agreed := 0, 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if w := t.last[raft.ServerID(m.Member)]; m.Member == self || w.term == want.term && !w.sent.Before(want.sent) {
			agreed++
		}
	}
	return 2*agreed > voters
}

// confirmLeadership reports whether no other monitor had been elected when it was called.
func (d *Daemon) confirmLeadership(raftTerm uint64) bool {
	r, want := d.raft.Load(), witness{raftTerm, time.Now()}
	if d.await(r.VerifyLeader()) != nil {
		return false
	}
	for r.State() == raft.Leader && r.CurrentTerm() == raftTerm {
		if d.parts.trans.majority(d.Quorum(), d.member, want) {
			return true
		}
		select {
		case <-d.parts.trans.answered:
		case <-time.After(tickEvery):
		case <-d.ctx.Done():
			return false
		}
	}
	return false
}
