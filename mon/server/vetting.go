package server

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// A stale sole voter of this release sends no entries. But the image of a whole server brings its old
// program back too. So a member of a larger quorum greets a leader before it follows, unless that leader
// has asked for its vote, which a sole voter never does.

// unansweredGreetings is how often a leader may fail to answer before it is followed all the same.
// Only its Raft port may be reachable.
const unansweredGreetings = 3

var errUnvetted = errors.New("this leader may have returned from an old image")

// office is one term of one leader.
type office struct {
	leader string
	term   uint64
}

// vetting stands between the transport and Raft.
type vetting struct {
	// ask greets a leader. It returns an error if that does not answer.
	ask      func(leader string) (stale bool, err error)
	check    func(claim []byte) error
	requests chan raft.RPC
	done     <-chan struct{}

	mu         sync.Mutex
	trusted    map[string]uint64 // the newest term of each leader; the quorum's changes bound it
	doubted    office
	unanswered int // greetings to doubted
}

func (d *Daemon) newVetting() *vetting {
	return &vetting{ask: d.askLeaderIfStale, check: d.checkClaim, requests: make(chan raft.RPC), done: d.ctx.Done(), trusted: map[string]uint64{}}
}

func (d *Daemon) askLeaderIfStale(leader string) (stale bool, _ error) {
	if votersIn(d.Quorum()) < 2 || d.joining.Load() {
		return false, nil
	}
	for _, s := range d.helloAll(d.contacts()) {
		if s.Member == leader {
			return d.outdated(s), nil
		}
	}
	return false, errUnvetted
}

func (v *vetting) trust(o office) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.trusted[o.leader] = o.term
}

func (v *vetting) trusts(o office) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.trusted[o.leader] == o.term
}

// admits may wait for askTimeout.
func (v *vetting) admits(o office) bool {
	if v.trusts(o) {
		return true
	}
	stale, err := v.ask(o.leader)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.doubted != o || stale {
		v.doubted = o
		v.unanswered = 0
	}
	if err != nil {
		v.unanswered++
	}
	if stale || err != nil && v.unanswered < unansweredGreetings {
		return false
	}
	v.trusted[o.leader] = o.term
	return true
}

// screen passes a request on, or refuses it.
func (v *vetting) screen(rpc raft.RPC, pass func(raft.RPC)) {
	var err error
	switch req := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		if err = v.check(req.Candidate); err == nil { //nolint:staticcheck // see claim
			v.trust(office{string(req.ID), req.Term})
		}
	case *raft.AppendEntriesRequest:
		err = v.checkLeader(office{string(req.ID), req.Term}, req.Leader) //nolint:staticcheck // see claim
	case *raft.InstallSnapshotRequest:
		if err = v.checkLeader(office{string(req.ID), req.Term}, req.Leader); err != nil {
			_, unread := io.Copy(io.Discard, rpc.Reader) // the transport would take the snapshot for the next request
			err = errors.Join(err, unread)
		}
	}
	if err != nil {
		rpc.Respond(nil, err) // it has no term, so it deposes nobody
		return
	}
	pass(rpc)
}

func (v *vetting) checkLeader(o office, claim []byte) error {
	if err := v.check(claim); err != nil {
		return err
	}
	if !v.admits(o) {
		return errUnvetted
	}
	return nil
}

// run screens each request on a goroutine of its own, so that a greeting delays no vote. A stream
// has one request at a time, which keeps their order.
func (v *vetting) run(incoming <-chan raft.RPC) {
	for {
		select {
		case rpc := <-incoming:
			go v.screen(rpc, v.forward)
		case <-v.done:
			return
		}
	}
}

func (v *vetting) forward(rpc raft.RPC) {
	select {
	case v.requests <- rpc:
	case <-v.done:
		rpc.Respond(nil, raft.ErrRaftShutdown)
	}
}

// Consumer implements raft.Transport.
func (t *witnessTransport) Consumer() <-chan raft.RPC { return t.vetting.requests }

// SetHeartbeatHandler implements raft.Transport.
func (t *witnessTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) { t.vetting.screen(rpc, handle) })
}
