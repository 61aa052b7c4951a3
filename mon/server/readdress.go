package server

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
)

const readdressEvery = 500 * time.Millisecond

// followServers makes Raft and the MonMap follow a server that has registered a new address. Its
// monitor keeps its store and its vote. It could not ask by itself: until the leader reaches it, it
// has not applied its log, and may know no other monitor.
func (d *Daemon) followServers() {
	for d.sleep(readdressEvery) {
		if !d.Leading() || d.fsm.now().Servers == nil {
			continue
		}
		for _, m := range d.Quorum() {
			if err := d.readdress(m.Member); err != nil && d.Leading() {
				d.log.Warn().Err(err).Str("member", m.Member).Msg("cannot change the address of a monitor")
			}
		}
	}
}

func (d *Daemon) readdress(member string) error {
	d.admitting.Lock()
	defer d.admitting.Unlock()
	state, members := d.fsm.now(), d.Quorum()
	known, listed := state.Mon.ByName(nameOf(member))
	i := slices.IndexFunc(members, func(m QuorumMember) bool { return m.Member == member })
	j := slices.IndexFunc(state.Servers.Servers, func(s mon.Server) bool { return s.Name == known.Name })
	if !listed || i < 0 || j < 0 {
		return nil
	}
	want := known
	want.Addr, want.RaftAddr = state.Servers.Servers[j].Addr, state.Servers.Servers[j].RaftAddr
	if member == d.member { // its server may be waiting for it, to register
		want = d.info()
	}
	if members[i].hostPort() != want.RaftAddr {
		d.log.Info().Str("member", member).Str("addr", want.Addr).Msg("has a new address")
		// Raft changes only the address of an existing member, whether it votes or not.
		if err := d.await(d.raft.Load().AddNonvoter(raft.ServerID(member), raftAddress(member, want.RaftAddr), 0, 0)); err != nil {
			return err
		}
	}
	return d.setAddress(want)
}
