package server

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/wire"
)

// founderGuard keeps a leader's entries from a stale sole voter of an older release. That would apply
// them on top of its own changes, and vote. Only the first monitor is asked, since asking delays a request.
type founderGuard struct {
	d       *Daemon
	cleared atomic.Uint64 // the term in which the founder has passed, until a request to it fails
}

// founder returns the address of the first monitor, if that has this identity.
func (g *founderGuard) founder(id raft.ServerID) (addr string, is bool) {
	mons := g.d.fsm.now().Mon.Mons
	if len(mons) == 0 { // a new leader has not applied its log yet
		mons = g.d.cfg.Mons
	}
	return mons[0].Addr, mons[0].Name == string(id)
}

// send makes a leader's request, unless its recipient leads a second cluster.
func (g *founderGuard) send(id raft.ServerID, term uint64, request func() error) error {
	addr, is := g.founder(id)
	if !is {
		return request()
	}
	if g.cleared.Load() != term && g.leadsItself(addr) {
		return fmt.Errorf("mon.%s has returned from an old image, and leads a second cluster", id)
	}
	g.cleared.Store(term)
	err := request()
	if err != nil {
		g.cleared.Store(0)
	}
	return err
}

func (g *founderGuard) leadsItself(addr string) bool {
	if s, err := g.d.hello(addr); err != nil || s.Voters != nil || !g.d.outdated(s) {
		return false
	}
	// An honest follower may be so far behind too, but it does not lead.
	reply, err := g.d.ask(addr, &wire.MonCommand{Args: []byte(`["mon","dump"]`)})
	_, leads := reply.(*wire.MonCommandReply)
	return err == nil && leads
}

// InstallSnapshot implements raft.Transport.
func (t *witnessTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	claiming := *req
	claiming.Leader = t.claim()
	return t.founder.send(id, req.Term, func() error { return t.NetworkTransport.InstallSnapshot(id, to, &claiming, resp, data) })
}
