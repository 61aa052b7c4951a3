package server_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
)

// reaching is a network in which only some hosts can be dialled.
type reaching struct {
	msgr.Network
	hosts sync.Map
}

func (r *reaching) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if _, ok := r.hosts.Load(hostOf(addr)); !ok {
		return nil, errors.New("no route to host")
	}
	return r.Network.Dial(ctx, addr)
}

func TestAFollowerOutsideTheQuorumHoldsNobodyOnOldMaps(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	for name := range q.up {
		q.waitVoter(name)
	}
	next := map[string]string{"a": "b", "b": "c", "c": "a"}
	follower := next[q.leader()]
	network := &reaching{Network: q.net.Network}
	network.hosts.Store(follower, true)
	mount := client(t, network, "mem:mon."+follower)
	admin := q.client()
	mustFence(t, admin, 1)
	waitMap(t, mount, "a map through the follower", func(m *clustermap.OSDMap) bool { return fenced(m, 1) })

	q.net.pull(follower) // the mount still reaches it
	network.hosts.Store(next[follower], true)
	mustFence(t, admin, 2)
	waitMap(t, mount, "a map through the other follower", func(m *clustermap.OSDMap) bool { return fenced(m, 2) })
}
