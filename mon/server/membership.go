package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// ErrRemoved ends a monitor that `mon rm` has removed.
var ErrRemoved = errors.New("this monitor was removed from the cluster")

func (m QuorumMember) hostPort() string {
	_, addr := splitRaftAddress(raft.ServerAddress(m.Addr))
	return addr
}

// info is this monitor's entry for the MonMap.
func (d *Daemon) info() clustermap.MonInfo {
	me := d.cfg.self()
	me.Addr = d.addr // it may listen on another port than last time
	me.RaftAddr = cmp.Or(d.parts.port.Addr().String(), me.RaftAddr)
	return me
}

// expectPeers makes a monitor that has been alone reachable for a second one.
func (d *Daemon) expectPeers() error {
	if len(d.Quorum()) > 1 {
		return nil
	}
	if err := d.openRaftPort(); err != nil {
		return err
	}
	me := d.info()
	if err := d.await(d.raft.Load().AddVoter(raft.ServerID(d.member), raftAddress(d.member, me.RaftAddr), 0, 0)); err != nil {
		return err
	}
	return d.commit(&mon.MonSet{Info: me})
}

// unreachableAfter is how long a new member may be without the log before it is told why.
const unreachableAfter = 5 * time.Second

// addition is the log entry with which this monitor last added a member.
type addition struct {
	index uint64
	at    time.Time
}

// reached reports whether a member whose log ends at index has received that entry. Being near the
// leader's index does not prove that its Raft port is reachable: in a young cluster an empty log is.
func (a addition) reached(index uint64) bool { return index >= max(a.index, 1) }

// withholdVote answers a member that may not vote yet, and returns nil for any other.
func (d *Daemon) withholdVote(m *wire.MonJoin) *wire.MonJoined {
	switch reached := d.lastAdded.reached(m.Applied); {
	case !reached && time.Since(d.lastAdded.at) > unreachableAfter:
		return &wire.MonJoined{Errno: mon.EAGAIN, Text: fmt.Sprintf(
			"the log has not arrived: check that mon.%s can connect to %s", d.cfg.Name, m.RaftAddr)}
	case !reached || m.Applied+caughtUpLogs < d.raft.Load().AppliedIndex():
		return &wire.MonJoined{}
	}
	// Two voters stop when either fails, and could then not even remove the dead one.
	isThird := func(o QuorumMember) bool {
		return o.Member != d.member && o.Member != m.Member && (o.Voter || d.isCurrent(o))
	}
	if d.fsm.now().Servers != nil && !slices.ContainsFunc(d.Quorum(), isThird) {
		return &wire.MonJoined{Text: "the second monitor votes once there is a third"}
	}
	return nil
}

// isCurrent reports whether a member answers and has nearly all of the log.
func (d *Daemon) isCurrent(m QuorumMember) bool {
	if m.Member == d.member {
		return true
	}
	index := d.raft.Load().LastIndex()
	in, _ := d.fsm.now().Mon.ByName(nameOf(m.Member))
	s, err := d.hello(in.Addr)
	return err == nil && s.Member == m.Member && !d.estranged(s) && s.Index+caughtUpLogs >= index && (m.Voter || d.lastAdded.reached(s.Index))
}

// promoteOthers gives a vote to each current member without one, except the monitor named.
func (d *Daemon) promoteOthers(except string) error {
	for _, m := range d.Quorum() {
		if !m.Voter && nameOf(m.Member) != except && d.isCurrent(m) {
			if err := d.giveVote(raft.ServerID(m.Member), raft.ServerAddress(m.Addr)); err != nil {
				return err
			}
		}
	}
	return nil
}

// removal is `mon rm NAME` or `server rm NAME`. The core cannot answer these, because they also
// change the Raft configuration.
type removal struct {
	name   string
	change mon.Change
	caller *wire.Identity
}

func parseRemoval(m *wire.MonCommand) (removal, bool) {
	var args []string
	if json.Unmarshal(m.Args, &args) != nil || len(args) != 3 || args[1] != "rm" {
		return removal{}, false
	}
	if args[0] == "server" {
		return removal{name: args[2], change: &mon.ServerRemove{Name: args[2]}}, true
	}
	name := strings.TrimPrefix(args[2], "mon.")
	return removal{name: name, change: &mon.MonRemove{Name: name}}, args[0] == "mon"
}

func (d *Daemon) checkShards(c mon.Change) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.leader == nil {
		return raft.ErrNotLeader
	}
	return d.leader.CheckShards(c)
}

// remove changes Raft before the MonMap: a server stops its monitor as soon as the map lacks it,
// and by then its vote must not be needed.
func (d *Daemon) remove(r removal) (auth.Removal, error) {
	d.admitting.Lock()
	defer d.admitting.Unlock()
	return d.removeLocked(r)
}

func (d *Daemon) removeLocked(r removal) (ended auth.Removal, err error) {
	if _, err := d.fsm.now().Apply(r.change); err != nil {
		return ended, err
	}
	if err := d.checkShards(r.change); err != nil {
		return ended, err
	}
	if err := d.checkCredentials(r); err != nil {
		return ended, err
	}
	if err := d.requireLevel(wire.Level2, r.name); err != nil {
		return ended, err
	}
	members := d.Quorum()
	if i := slices.IndexFunc(members, func(m QuorumMember) bool { return nameOf(m.Member) == r.name }); i >= 0 {
		if err := d.removeMember(members[i]); err != nil {
			return ended, err
		}
	}
	if ended, err = d.endCredentials(r); err != nil {
		return ended, err
	}
	return ended, d.commit(r.change)
}

func (d *Daemon) removeMember(leaving QuorumMember) error {
	name, r := nameOf(leaving.Member), d.raft.Load()
	if leaving.Member == d.member {
		if err := d.promoteOthers(name); err != nil {
			return err
		}
	}
	rest := slices.DeleteFunc(d.Quorum(), func(m QuorumMember) bool { return m == leaving || !m.Voter })
	current := slices.DeleteFunc(slices.Clone(rest), func(m QuorumMember) bool { return !d.isCurrent(m) })
	if 2*len(current) <= len(rest) {
		return &mon.Refused{Errno: mon.EAGAIN, Text: fmt.Sprintf(
			"without mon.%s there would be no quorum, since %d of the other %d voters answer: first start or remove the monitors that are down", name, len(current), len(rest))}
	}
	if leaving.Member != d.member {
		return d.await(r.RemoveServer(raft.ServerID(leaving.Member), 0, 0))
	}
	heir := current[0]
	return cmp.Or(d.await(r.LeadershipTransferToServer(raft.ServerID(heir.Member), raft.ServerAddress(heir.Addr))), raft.ErrNotLeader)
}
