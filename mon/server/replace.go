package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/mon"
)

// The leader moves the monitor of a server that stays dead. The heir catches up without a vote, the dead
// monitor leaves the quorum, and the heir gets its vote. So the survivors are a majority at every step.
// The next step follows from the MonMap and Raft's configuration, and a new leader goes on at once.

const (
	// Both are in election timeouts.
	replaceEvery = 2
	heirPatience = 60 // for an heir to catch up
)

// isHeir reports whether a move has added the monitor, and has not ended. The MonMap marks that by
// leaving out its Raft address, which every release can store.
func isHeir(state mon.State, in clustermap.MonInfo) bool {
	return in.RaftAddr == "" && state.Servers != nil && len(state.Mon.Mons) >= 3
}

func heirIn(state mon.State) (heir clustermap.MonInfo, found bool) {
	i := slices.IndexFunc(state.Mon.Mons, func(in clustermap.MonInfo) bool { return isHeir(state, in) })
	if i < 0 {
		return heir, false
	}
	return state.Mon.Mons[i], true
}

// setAddress commits a monitor's addresses, and keeps the mark of an heir.
func (d *Daemon) setAddress(in clustermap.MonInfo) error {
	state := d.fsm.now()
	known, _ := state.Mon.ByName(in.Name)
	if known.Name == in.Name && isHeir(state, known) {
		in.RaftAddr = ""
	}
	if in == known {
		return nil
	}
	return d.commit(&mon.MonSet{Info: in})
}

// lastAnswer is when a monitor last accepted this one as its leader; zero if it never has.
func (d *Daemon) lastAnswer(name string) time.Time {
	m, _ := memberNamed(d.Quorum(), name)
	return d.parts.trans.lastAnswer(raft.ServerID(m.Member))
}

func memberNamed(members []QuorumMember, name string) (_ QuorumMember, found bool) {
	i := slices.IndexFunc(members, func(m QuorumMember) bool { return nameOf(m.Member) == name })
	if i < 0 {
		return QuorumMember{}, false
	}
	return members[i], true
}

// mover is what a leader remembers of moves. Losing it only repeats a wait or an attempt.
type mover struct {
	*Daemon
	heir      string    // of the move under way
	heirSince time.Time // when this leader first saw it
	tried     []string  // heirs that did not catch up
	triedAt   time.Time // the last of them; all get another chance after osd_out_after
}

func (d *Daemon) replaceDeadMonitors() {
	m := &mover{Daemon: d}
	said := ""
	for wait := d.cfg.RaftTimeout; d.sleep(wait); {
		wait = replaceEvery * d.cfg.RaftTimeout
		var err error
		switch heir, moving := heirIn(d.fsm.now()); {
		case !d.Leading():
			m.heir = ""
		case moving:
			wait = askAgain
			err = m.advance(heir)
		default:
			m.heir = ""
			err = m.begin()
		}
		if err != nil && err.Error() != said {
			said = err.Error()
			d.log.Warn().Err(err).Msg("cannot move the monitor of a dead server yet")
		}
	}
}

func (m *mover) outAfter() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Duration(m.cfg.Settings.OutAfter)
}

// silent reports whether a monitor has not answered this leader for osd_out_after, and does not now.
func (m *mover) silent(name string) bool {
	if name == m.cfg.Name || time.Since(m.lastAnswer(name)) < m.outAfter() {
		return false
	}
	in, _ := m.fsm.now().Mon.ByName(name)
	_, err := m.hello(in.Addr)
	return err != nil
}

// deadMonitors lists the silent monitors of abandoned servers.
func (m *mover) deadMonitors() (names []string) {
	m.mu.Lock()
	if m.leader != nil {
		names = m.leader.AbandonedMonitors()
	}
	m.mu.Unlock()
	return slices.DeleteFunc(names, func(name string) bool { return !m.silent(name) })
}

// begin adds an heir. An even number of monitors, as `mon add` leaves it, needs none.
func (m *mover) begin() error {
	dead, state := m.deadMonitors(), m.fsm.now()
	if len(dead) == 0 || !m.othersVote(state, dead) {
		return nil
	}
	count := len(state.Mon.Mons)
	if count%2 == 0 && count >= 4 {
		return m.drop(dead[0], "removed, since its server stays down")
	}
	if count%2 == 0 {
		return nil
	}
	for _, name := range dead {
		heir, found := heirAmong(state, name, func(server string) bool { return !slices.Contains(m.tried, server) })
		if !found {
			continue
		}
		heir.RaftAddr = ""
		if err := m.commit(&mon.MonAdd{Info: heir}); err != nil {
			return err
		}
		m.announce(heir.Name, fmt.Sprintf("added in place of mon.%s, whose server stays down", name))
		return nil
	}
	if time.Since(m.triedAt) > m.outAfter() {
		m.tried = nil
	}
	return nil
}

// heirAmong chooses the heir of a dead monitor among some servers, as if no move were under way.
func heirAmong(state mon.State, dead string, may func(server string) bool) (clustermap.MonInfo, bool) {
	if state.Servers == nil {
		return clustermap.MonInfo{}, false
	}
	mons, table := *state.Mon, *state.Servers
	mons.Mons = slices.DeleteFunc(slices.Clone(mons.Mons), func(in clustermap.MonInfo) bool { return isHeir(state, in) })
	table.Servers = slices.DeleteFunc(slices.Clone(table.Servers), func(s mon.Server) bool { return !may(s.Name) })
	state.Mon, state.Servers = &mons, &table
	return state.MonitorHeir(dead)
}

// othersVote reports whether all monitors but the dead ones have joined the quorum.
func (m *mover) othersVote(state mon.State, dead []string) bool {
	members := m.Quorum()
	for _, in := range state.Mon.Mons {
		if member, _ := memberNamed(members, in.Name); !member.Voter && !slices.Contains(dead, in.Name) {
			return false
		}
	}
	return true
}

// advance takes the next steps of a move. Nobody joins or is removed meanwhile.
func (m *mover) advance(heir clustermap.MonInfo) error {
	if m.heir != heir.Name {
		m.heir = heir.Name
		m.heirSince = time.Now()
	}
	state := m.fsm.now()
	member, joined := memberNamed(m.Quorum(), heir.Name)
	dead := ""
	if !member.Voter && votersIn(m.Quorum())%2 == 1 || !joined {
		dead = m.predecessor(state, heir) // it waits for a silent monitor, so it takes no lock
	}
	m.admitting.Lock()
	defer m.admitting.Unlock()
	members := m.Quorum()
	if again, _ := memberNamed(members, heir.Name); m.fsm.now().Mon != state.Mon || again != member {
		return nil
	}
	switch {
	case len(state.Mon.Mons)%2 == 1 && votersIn(members)%2 == 0 && !joined:
		return m.unmark(heir) // an administrator has removed the dead monitor
	case member.Voter || joined && votersIn(members)%2 == 0:
		return m.finish(heir, member)
	case dead == "":
		return m.dropLocked(heir.Name, "removed again, since no monitor is left for it to replace")
	case joined && m.isCurrent(member):
		if leaving, votes := memberNamed(members, dead); votes {
			if err := m.removeMember(leaving); err != nil {
				return err
			}
		}
		return m.finish(heir, member)
	case time.Since(m.heirSince) > heirPatience*m.cfg.RaftTimeout:
		m.tried = append(m.tried, heir.Name)
		m.triedAt = time.Now()
		return m.dropLocked(heir.Name, "removed again, since it has not caught up; see the log of its server")
	}
	return nil
}

// predecessor names a silent monitor whose place the heir may take, or none.
func (m *mover) predecessor(state mon.State, heir clustermap.MonInfo) string {
	for _, in := range state.Mon.Mons {
		if in == heir {
			continue
		}
		_, fits := heirAmong(state, in.Name, func(server string) bool { return server == heir.Name })
		if fits && m.silent(in.Name) {
			return in.Name
		}
	}
	return ""
}

// finish follows the dead monitor's removal from the quorum. The heir gets its vote even if it has fallen
// silent: the survivors are then no worse off than before, and it is moved in turn.
func (m *mover) finish(heir clustermap.MonInfo, member QuorumMember) error {
	if !member.Voter {
		if err := m.giveVote(raft.ServerID(member.Member), raft.ServerAddress(member.Addr)); err != nil {
			return err
		}
	}
	mons, members := m.fsm.now().Mon.Mons, m.Quorum()
	var outside []string
	for _, in := range mons[:slices.Index(mons, heir)] { // later ones were added by hand
		if other, _ := memberNamed(members, in.Name); !other.Voter {
			outside = append(outside, in.Name)
		}
	}
	if len(outside) == 1 { // more are outside after a restore
		if err := m.dropLocked(outside[0], "removed, since its server stays down"); err != nil {
			return err
		}
	}
	m.tried = nil
	return m.unmark(heir)
}

// unmark makes an ordinary monitor of the heir.
func (m *mover) unmark(heir clustermap.MonInfo) error {
	for _, server := range m.fsm.now().Servers.Servers {
		if server.Name == heir.Name {
			heir.RaftAddr = server.RaftAddr
			return m.commit(&mon.MonSet{Info: heir})
		}
	}
	return fmt.Errorf("mon.%s has neither a Raft address nor a server: remove it with `capstan mon rm %[1]s`", heir.Name)
}

func (m *mover) drop(name, event string) error {
	m.admitting.Lock()
	defer m.admitting.Unlock()
	return m.dropLocked(name, event)
}

func (m *mover) dropLocked(name, event string) error {
	if _, err := m.removeLocked(removal{name: name, change: &mon.MonRemove{Name: name}}); err != nil {
		return err
	}
	m.announce(name, event)
	return nil
}

func (m *mover) announce(name, event string) {
	m.logEvent(time.Now(), eventlog.Mon, eventlog.Warn, "mon."+name, event)
}
