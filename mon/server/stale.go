package server

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// A store from the time when its monitor was the only voter elects itself, whatever has happened since.
// It is stale if several voters have committed more of the log than it had when it noted that it was
// alone. Monitors tell each other in every hello and its answer. docs/internals/replication.md has the rules.

const (
	// callEvery is how often a leader greets the monitors that it misses.
	callEvery = 500 * time.Millisecond
	// listenFor is how long a server's sole voter waits for such a greeting before it serves.
	listenFor = 4 * callEvery
)

// witnessed is what another monitor has said of its quorum.
type witnessed struct {
	addr    string
	voters  *wire.MonVoters // nil from releases before 0.7.0
	members []string
	index   uint64 // the end of its log
	leads   bool
}

func witnessedIn(addr string, s *wire.MonStanding) witnessed {
	return witnessed{addr: addr, voters: s.Voters, members: s.Members, index: s.Index, leads: s.Leads}
}

// exposes reports whether w shows the monitor with this identity, record and end of log to be stale.
// A follower that does not list the identity may have been left over by a restore.
func (w witnessed) exposes(member string, own wire.MonVoters, last uint64) bool {
	if !own.Sole || !w.leads && !slices.Contains(w.members, member) {
		return false
	}
	if w.voters == nil {
		return len(w.members) >= 3 && w.index > last
	}
	return !w.voters.Sole && w.voters.Index > own.Index
}

// checkOwnStore ends this monitor if w shows that its store is stale. It does not wait.
func (d *Daemon) checkOwnStore(w witnessed) {
	own := d.voters.current.Load()
	if own == nil || !d.soleIn(d.Quorum()) || !w.exposes(d.member, *own, d.raft.Load().LastIndex()) || d.stale.Swap(true) {
		return
	}
	d.loop(func() {
		d.resign()
		mark := d.staleMark(w.addr)
		d.fatal(errors.Join(mark.Damage(d.cfg.Dir), mark.Save(d.cfg.Dir)))
	})
}

// giveWay returns the error that ends a monitor whose name a newer quorum has under another identity.
// On a server that store is an image, and is marked to be refilled. Elsewhere two monitors may have one name.
func (d *Daemon) giveWay(witness string, members []string) error {
	if d.cfg.RaftAddr == "" {
		return fmt.Errorf("%w by %v: remove %s and start again, it will be filled from the others", ErrReplaced, members, d.cfg.Dir)
	}
	mark := raftstore.StaleMark{Witness: witness, Replaced: true}
	return errors.Join(fmt.Errorf("%w by %v: %w", ErrReplaced, members, mark.Damage(d.cfg.Dir)), mark.Save(d.cfg.Dir))
}

// staleMark says what has happened since this monitor began to serve.
func (d *Daemon) staleMark(witness string) raftstore.StaleMark {
	mark, before := raftstore.StaleMark{Witness: witness}, d.firstServed.Load()
	if before == nil {
		return mark
	}
	mark.Served = true
	osds := d.fsm.now().OSD
	for _, id := range osds.OSDIDs() {
		if osds.OSDs[id].Instance != before.OSDs[id].Instance {
			mark.OSDs = append(mark.OSDs, int32(id))
		}
	}
	return mark
}

// outdated reports whether this monitor knows that the one that has answered is stale. An older release
// does not say who votes, but has no more than two members while it is the only voter.
func (d *Daemon) outdated(s *wire.MonStanding) bool {
	if s.Voters == nil {
		members := d.Quorum()
		listed := slices.ContainsFunc(members, func(m QuorumMember) bool { return m.Member == s.Member })
		return len(s.Members) < 3 && votersIn(members) >= 3 && (listed || s.Member == s.Name)
	}
	own := d.voters.current.Load()
	return own != nil && !own.Sole && s.Voters.Sole && s.Voters.Index < own.Index
}

// askBeforeServing gives the other monitors their chance to expose a sole voter that has restarted.
// It waits for those that it knows, but no longer than a first election does.
func (d *Daemon) askBeforeServing() error {
	if !d.has || !d.soleIn(d.Quorum()) {
		return nil
	}
	var unheard []string
	for _, addr := range d.contacts() {
		if addr != d.addr {
			unheard = append(unheard, addr)
		}
	}
	until := d.started.Add(firstElectionPatience * d.cfg.RaftTimeout)
	for len(unheard) > 0 && time.Now().Before(until) && !d.stale.Load() {
		answers := d.helloAll(unheard)
		unheard = slices.DeleteFunc(unheard, func(addr string) bool { return answers[addr] != nil })
		if len(unheard) > 0 && !d.sleep(askAgain) {
			return d.ctx.Err()
		}
	}
	// An image may know no other monitor. The leader's greeting then comes before this server's
	// daemons have run in a cluster of their own.
	if d.fsm.now().Servers != nil && !d.sleep(time.Until(d.started.Add(listenFor))) {
		return d.ctx.Err()
	}
	return nil
}

// helloAll greets all at once, and returns the answers by address.
func (d *Daemon) helloAll(addrs []string) map[string]*wire.MonStanding {
	answers := map[string]*wire.MonStanding{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, addr := range addrs {
		asking.Go(func() {
			if s, err := d.hello(addr); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[addr] = s
			}
		})
	}
	asking.Wait()
	return answers
}

// checkRecipient lets a sole voter open a Raft stream only to a member that has just failed to expose
// it. Its entries would otherwise overwrite what that member has committed with others.
func (d *Daemon) checkRecipient(member string) error {
	if !d.soleIn(d.Quorum()) {
		return nil
	}
	in, _ := d.fsm.now().Mon.ByName(nameOf(member)) // without an address the dial fails
	switch s, err := d.hello(in.Addr); {
	case err != nil:
		return fmt.Errorf("greet mon.%s: %w", nameOf(member), err)
	case s.Member != member:
		return fmt.Errorf("%q answers at %s, and not %s", s.Member, in.Addr, member)
	case d.stale.Load():
		return errStale
	}
	return nil
}

var errStale = errors.New("the store of this monitor is stale")

// checkStream says why this monitor takes no Raft stream at present. Nobody else can be the leader of
// a sole voter. A stale one may have applied changes of its own, which Raft would not undo.
func (d *Daemon) checkStream() error {
	switch {
	case d.diskDelay() >= deadDisk:
		return errors.New("the disk of this monitor hangs")
	case d.raft.Load() == nil:
		return errors.New("this monitor is starting")
	case d.soleIn(d.Quorum()):
		return errors.New("this monitor is the only voter")
	}
	return nil
}

// callMissing greets the monitors that do not follow this leader, since a stale one may know nobody to
// ask. Its monitor may also have been moved, so the servers whose OSDs are down take turns too.
func (d *Daemon) callMissing() {
	for turn := 0; d.sleep(callEvery); turn++ {
		if !d.Leading() || votersIn(d.Quorum()) < 2 {
			continue
		}
		state := d.fsm.now()
		var addrs []string
		for _, in := range state.Mon.Mons {
			if in.Name != d.cfg.Name && time.Since(d.lastAnswer(in.Name)) > callEvery {
				addrs = append(addrs, in.Addr)
			}
		}
		if idle := idleServers(state); len(idle) > 0 {
			addrs = append(addrs, idle[turn%len(idle)])
		}
		d.loop(func() { d.helloAll(addrs) }) // each ends within askTimeout
	}
}

// idleServers lists the addresses of the servers that have neither a monitor nor an OSD that is up.
func idleServers(state mon.State) (addrs []string) {
	if state.Servers == nil {
		return nil
	}
	for _, server := range state.Servers.Servers {
		_, hasMonitor := state.Mon.ByName(server.Name)
		runs := slices.ContainsFunc(server.Disks, func(disk mon.Disk) bool { return state.OSD.OSDs[disk.OSD].Up })
		if !hasMonitor && !runs {
			addrs = append(addrs, server.Addr)
		}
	}
	return addrs
}
