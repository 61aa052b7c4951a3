package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/mon"
)

const replaceEvery = 2 * time.Second

// replaceDeadMonitors moves the monitor of a server that stays dead. It takes the steps of `mon add` and
// `mon rm`, and reads from the maps which is next, so a new leader goes on where the last one stopped.
func (d *Daemon) replaceDeadMonitors() {
	said := ""
	for d.sleep(replaceEvery) {
		if err := d.replaceDeadMonitor(); err != nil && err.Error() != said {
			said = err.Error()
			d.log.Warn().Err(err).Msg("cannot move the monitor of a dead server yet")
		}
	}
}

func (d *Daemon) replaceDeadMonitor() error {
	dead, state := d.deadMonitors(), d.fsm.now()
	if len(dead) == 0 {
		return nil
	}
	if count := len(state.Mon.Mons); count%2 == 1 {
		return d.addHeir(state, dead)
	} else if count < 4 || !d.othersVote(state, dead) {
		return nil
	}
	if _, err := d.remove(removal{name: dead[0], change: &mon.MonRemove{Name: dead[0]}}); err != nil {
		return err
	}
	d.logEvent(time.Now(), eventlog.Mon, eventlog.Warn, "mon."+dead[0], "removed, since its server stays down")
	return nil
}

// deadMonitors is empty unless this monitor leads.
func (d *Daemon) deadMonitors() (names []string) {
	d.mu.Lock()
	if d.leader != nil {
		names = d.leader.AbandonedMonitors()
	}
	d.mu.Unlock()
	return slices.DeleteFunc(names, func(name string) bool {
		in, _ := d.fsm.now().Mon.ByName(name)
		_, err := d.hello(in.Addr)
		return name == d.cfg.Name || err == nil
	})
}

func (d *Daemon) addHeir(state mon.State, dead []string) error {
	heir, found := state.MonitorHeir(dead[0])
	if !found {
		return nil
	}
	if err := d.commit(&mon.MonAdd{Info: heir}); err != nil {
		return err
	}
	d.logEvent(time.Now(), eventlog.Mon, eventlog.Warn, "mon."+heir.Name,
		fmt.Sprintf("added in place of mon.%s, whose server stays down", dead[0]))
	return nil
}

// othersVote reports whether all monitors but the dead ones have joined the quorum.
func (d *Daemon) othersVote(state mon.State, dead []string) bool {
	members := d.Quorum()
	for _, in := range state.Mon.Mons {
		votes := slices.ContainsFunc(members, func(m QuorumMember) bool { return m.Voter && nameOf(m.Member) == in.Name })
		if !votes && !slices.Contains(dead, in.Name) {
			return false
		}
	}
	return true
}
