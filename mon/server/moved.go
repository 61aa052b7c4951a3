package server

import (
	"net"
	"slices"
	"sync"
	"time"
)

const (
	seekEvery       = time.Second
	seekEveryIfLed  = 5 * time.Second
	seekWaitAtStart = 200 * time.Millisecond
)

// movedPeers are the members that were found at another host than Raft has for them. A change of address needs a
// quorum, so after the addresses of all have changed, they can form one only in this way. Nothing is stored,
// and a wrong entry does no harm: each stream begins with the member that it is meant for.
type movedPeers struct {
	mu sync.Mutex
	to map[string]movedPeer // by member
}

type movedPeer struct{ from, to string }

// resolve returns where to reach a member that Raft takes to be at addr.
func (m *movedPeers) resolve(member, addr string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if peer := m.to[member]; peer.from == addr && addr != "" {
		return peer.to
	}
	return addr
}

func (m *movedPeers) set(member string, peer movedPeer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.to == nil {
		m.to = map[string]movedPeer{}
	}
	m.to[member] = peer
}

// seekMovedPeers asks who runs at the configured addresses. Only the monitors of servers are sure to have
// their Raft port on the same host.
func (d *Daemon) seekMovedPeers() {
	for wait := seekWaitAtStart; d.cfg.RaftAddr != "" && d.sleep(wait); {
		var asking sync.WaitGroup
		for _, addr := range d.cfg.KnownAddrs {
			if addr != d.addr && !d.expectsPeerAt(addr) {
				asking.Go(func() { d.seekAt(addr) })
			}
		}
		asking.Wait()
		wait = seekEvery
		if d.Leader() != "" {
			wait = seekEveryIfLed
		}
	}
}

// expectsPeerAt reports whether a quorum exists, and Raft has a member at that host.
func (d *Daemon) expectsPeerAt(addr string) bool {
	return d.Leader() != "" && slices.ContainsFunc(d.Quorum(), func(m QuorumMember) bool { return hostOf(m.hostPort()) == hostOf(addr) })
}

func (d *Daemon) seekAt(addr string) {
	found, err := d.hello(addr)
	if err != nil || found.Member == d.member {
		return
	}
	members := d.Quorum()
	i := slices.IndexFunc(members, func(m QuorumMember) bool { return m.Member == found.Member })
	if i < 0 {
		return
	}
	old := members[i].hostPort()
	oldHost, raftPort, oldErr := net.SplitHostPort(old)
	host, port, err := net.SplitHostPort(addr)
	if oldErr != nil || err != nil {
		return
	}
	moved := net.JoinHostPort(host, raftPort)
	if d.moved.resolve(found.Member, old) == moved {
		return
	}
	if there, err := d.hello(net.JoinHostPort(oldHost, port)); err == nil && there.Member == found.Member {
		moved = old // both names lead to it
	} else {
		d.log.Info().Str("member", found.Member).Str("addr", addr).Msg("was found at another address")
	}
	d.moved.set(found.Member, movedPeer{old, moved})
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return host
}
