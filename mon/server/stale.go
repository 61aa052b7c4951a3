package server

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// A store from the time when its monitor was the only voter elects itself, whatever has happened since.
// It is stale if several voters have committed more of the log than it had when it noted that it was
// alone, if a later sole voter runs the cluster, or if a monitor without a vote has an entry that it lacks.
// Monitors tell each other in every hello and its answer. docs/internals/replication.md has the rules.

const (
	// callEvery is how often a monitor greets those that it misses.
	callEvery = 500 * time.Millisecond
	// listenFor is how long a server's sole voter waits for such a greeting before it serves.
	listenFor = 4 * callEvery
	// serverPatience is how long an exposed monitor keeps its daemons, unless its server stops it earlier.
	serverPatience = 3 * time.Second
)

// witnessed is what another monitor has said of its quorum.
type witnessed struct {
	addr    string
	voters  *wire.MonVoters // nil from releases before 0.7.0
	members []string
	index   uint64 // the end of its log
	term    uint64 // of the entry at index
	leads   bool
	follows string // the only voter, if the witness has no vote
	offices officeList
	hasOSDs bool
}

func witnessedIn(addr string, s *wire.MonStanding) witnessed {
	return witnessed{addr: addr, voters: s.Voters, members: s.Members, index: s.Index, term: s.Term,
		leads: s.Leads, follows: s.Follows, offices: s.Offices, hasOSDs: s.HasOSDs}
}

// exposes reports whether w shows the monitor with this identity, record and end of log to be stale.
// A follower that does not list the identity may have been left over by a restore.
func (w witnessed) exposes(member string, own wire.MonVoters, last uint64) bool {
	if !own.Sole || !w.leads && !slices.Contains(w.members, member) {
		return false
	}
	if w.voters == nil {
		return len(w.members) >= 2 && w.index > last
	}
	return !w.voters.Sole && w.voters.Index > own.Index
}

// succeeds reports whether w has become the only voter later than the monitor with this record and these
// offices. A restore that was only tried out has no OSDs. The indexes of two logs can be compared if
// they have a common past, or after a restore.
func (w witnessed) succeeds(own wire.MonVoters, offices officeList) bool {
	if !own.Sole || !w.leads || !w.hasOSDs || w.voters == nil || w.voters.Index <= own.Index {
		return false
	}
	return w.voters.Index >= leastRestoredIndex || offices.overlaps(w.offices)
}

// lacksEntryOf reports whether w follows this sole voter, and has an entry that this log lacks. A leader
// stores each entry before it sends it, so only a store that has gone back in time can lack one.
func (d *Daemon) lacksEntryOf(w witnessed) bool {
	if nameOf(w.follows) != d.cfg.Name {
		return false
	}
	last, term := d.endOfLog()
	if w.index > last {
		return true
	}
	if w.follows != d.member { // left over by a restore, whose log begins above all earlier ones
		return false
	}
	if w.term > term || d.offices.list().contradicts(w.offices, w.index, w.term) {
		return true
	}
	// The entry may be trimmed, and the store reports damage by itself.
	var own raft.Log
	return w.term < term && d.parts.store.GetLog(w.index, &own) == nil && own.Term != w.term
}

// checkOwnStore ends this monitor if the one at addr shows that its store is stale. It does not wait.
func (d *Daemon) checkOwnStore(addr string, s *wire.MonStanding) {
	own := d.voters.current.Load()
	if own == nil {
		return
	}
	if !d.soleIn(d.Quorum()) {
		d.checkRestoredSince(addr, s)
		d.checkSuperseded(addr, s)
		return
	}
	if s.Follows == "" && s.Voters != nil && !s.Voters.Sole && d.lineage().supersedes(d.lineageOf(s)) {
		return // the cluster has shrunk to this monitor, and the index of that second quorum means nothing
	}
	w := witnessedIn(addr, s)
	exposed := w.exposes(d.member, *own, d.raft.Load().LastIndex()) || w.succeeds(*own, d.offices.list()) || d.lacksEntryOf(w)
	if !exposed || d.stale.Swap(true) {
		return
	}
	d.loop(func() { d.giveUpSoleStore(w) })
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

func (d *Daemon) giveUpSoleStore(w witnessed) {
	shared, forked := d.lastSharedEpoch(w)
	if forked && !d.awaitOwnLog() {
		return // the next start is exposed again
	}
	d.giveUpStore(raftstore.StaleMark{Witness: w.addr, Voteless: w.follows != "", Served: forked}, shared)
}

// giveUpStore marks the store as stale, and ends the monitor. If it has served a second cluster, that
// began after the epoch shared.
func (d *Daemon) giveUpStore(mark raftstore.StaleMark, shared wire.Epoch) {
	save := func() error {
		if mark.Served {
			mark.OSDs = bootedAfter(d.fsm.now().OSD, shared)
		}
		return mark.Save(d.cfg.Dir)
	}
	// Daemons that are sent away would take their maps to the real cluster, and stop it by refusing
	// its map. So their server gets the time to find the mark, and to end them.
	if d.Leading() && d.fsm.now().Servers != nil && save() == nil {
		d.sleep(serverPatience)
	}
	d.resign()
	d.fatal(errors.Join(mark.Damage(d.cfg.Dir), save()))
}

func bootedAfter(m *clustermap.OSDMap, epoch wire.Epoch) (ids []int32) {
	for _, id := range m.OSDIDs() {
		if m.OSDs[id].BootEpoch > epoch {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

// lastSharedEpoch returns the epoch of the OSDMap at which this store began to serve a second cluster.
func (d *Daemon) lastSharedEpoch(w witnessed) (_ wire.Epoch, forked bool) {
	first, forked := d.offices.list().firstUnknownTo(w.offices)
	// An image that includes the memory goes on in an office that the witness knows.
	if own := d.firstServed.Load(); own != nil && (!forked || own.Epoch < first.OSDEpoch) {
		return own.Epoch, true
	}
	return first.OSDEpoch, forked
}

// awaitOwnLog waits until a sole voter has applied its log, which after a restart takes an election.
// It is false when the monitor is being closed.
func (d *Daemon) awaitOwnLog() bool {
	for d.firstServed.Load() == nil && d.await(d.raft.Load().Barrier(0)) != nil {
		if !d.sleep(askAgain) {
			return false
		}
	}
	return true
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
// A monitor without a vote greets its only voter when it misses that.
func (d *Daemon) callMissing() {
	for turn := 0; d.sleep(callEvery); turn++ {
		if d.followedVoter(d.Quorum()) != "" && time.Since(d.raft.Load().LastContact()) > callEvery {
			d.loop(d.greetLeader) // it ends within askTimeout for each address
		}
		if !d.Leading() {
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
