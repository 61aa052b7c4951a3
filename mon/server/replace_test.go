package server_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

// fleet is a site with the further servers d and e, which have no monitor. Each server has one OSD,
// which is up until the test ends it.
type fleet struct{ *site }

var fleetNames = []string{"a", "b", "c", "d", "e"}

func newFleet(t *testing.T) *fleet {
	t.Parallel()
	f := &fleet{newSite(t)}
	f.set = mon.Defaults()
	f.set.OSDSilence = int64(time.Hour)
	f.set.OutAfter = int64(2 * time.Second)
	for _, d := range f.up {
		d.Tune(f.set)
	}
	for id, name := range fleetNames {
		in := monitorOf(name)
		if id >= len(f.mons) {
			f.mons = append(slices.Clip(f.mons), in) // the running monitors read the old list
		}
		f.commit(&mon.ServerRegister{Named: true, Server: mon.Server{ID: name, Name: name, Addr: in.Addr, RaftAddr: in.RaftAddr,
			Started: true, Disks: []mon.Disk{{Key: name, OSD: wire.OSDID(id)}}}})
		f.commit(&mon.OSDBoot{Level: wire.CurrentLevel, OSDBoot: wire.OSDBoot{ID: wire.OSDID(id), UUID: wire.UUID{9, byte(id)},
			Instance: osdOf(name), Addr: "mem:osd." + name, Host: name, Total: 1 << 30}})
	}
	return f
}

func osdOf(server string) wire.Instance {
	return wire.Instance{Kind: wire.KindOSD, Num: uint32(slices.Index(fleetNames, server)), Nonce: 1}
}

func (f *fleet) endOSD(server string) {
	_, err := f.client().Call(within(f.t), &wire.DaemonEnded{Instance: osdOf(server)})
	noError(f.t, err)
}

// kill ends a server, and waits until the map has an heir for its monitor.
func (f *fleet) kill(server, heir string) {
	f.t.Helper()
	f.stop(server)
	f.endOSD(server)
	f.await("an heir", func(mons, _ string) bool { return strings.Contains(mons, heir+"*") })
}

// describe lists the monitors of the map, with a star for an heir, and the voters.
func describe(d *server.Daemon) (mons, voters string) {
	for _, in := range d.State().Mon.Mons {
		mons += in.Name
		if in.RaftAddr == "" {
			mons += "*"
		}
	}
	var names []string
	for _, m := range d.Quorum() {
		if m.Voter {
			names = append(names, m.Member[:1])
		}
	}
	slices.Sort(names)
	return mons, strings.Join(names, "")
}

// await also checks that the dead monitor is never one of four voters.
func (f *fleet) await(what string, ok func(mons, voters string) bool) {
	f.t.Helper()
	testkit.Await(f.t, what, func() error {
		mons, voters := describe(f.up[f.leader()])
		if len(voters) > 3 {
			f.t.Fatalf("the voters are %s", voters)
		}
		if !ok(mons, voters) {
			return fmt.Errorf("the map has %s, and the voters are %s", mons, voters)
		}
		return nil
	})
}

func (f *fleet) awaitEnd(want string) {
	f.t.Helper()
	f.await("the monitors "+want, func(mons, voters string) bool { return mons == want && voters == want })
	mustFence(f.t, f.client(), 1)
}

func TestADeadMonitorIsReplacedWithoutAFourthVoter(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d")
	f.start("d")
	f.awaitEnd("abd")
}

func TestAnHeirThatNeverCatchesUpGivesWayToAnother(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d")
	f.await("the next heir", func(mons, voters string) bool { return mons == "abce*" && voters == "abc" })
	f.start("e")
	f.awaitEnd("abe")
}

func TestAMonitorThatAnswersBeforeItsRemovalStays(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d")
	f.start("c")
	f.await("the end of the move", func(mons, _ string) bool { return mons == "abc" })
	f.start("d") // its server was slow
	f.awaitEnd("abc")
}

func TestANewLeaderGoesOnWithAMove(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d")
	f.set.OutAfter = int64(time.Hour) // it must not wait for that again
	f.stop("a")
	f.stop("b")
	f.start("a", "b", "d")
	f.awaitEnd("abd")
}

// The leader crashes just after the removal, and the heir dies too.
func TestAnHeirThatFailsAfterTheRemovalVotesAndIsMovedInTurn(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d")
	leader := f.up[f.leader()]
	release := sync.OnceFunc(leader.HoldMembership())
	defer release()
	noError(t, leader.AddWithoutVote("d/1", "mem:raft.d"))
	noError(t, leader.RemoveFromRaft(leader.Quorum()[2].Member))
	release()
	f.stop("a")
	f.stop("b")
	f.start("a", "b")
	f.awaitEnd("abd")
	f.kill("d", "e")
	f.start("e")
	f.awaitEnd("abe")
}

// The server's disks have long been dead, and its service is restarted.
func TestAMonitorIsMovedOnlyAfterItsOwnSilence(t *testing.T) {
	f := newFleet(t)
	f.kill("c", "d") // so its OSD has been down for long enough
	f.start("c")
	f.awaitEnd("abc")
	if f.leader() == "c" {
		noError(t, f.up["c"].HandOver())
	}
	leader := f.up[f.leader()]
	mustFence(t, f.client(), 2)
	testkit.Await(t, "mon.c follows", func() bool { return fenced(f.up["c"].State().OSD, 2) })
	answered := leader.LastAnswer("c")
	f.stop("c")
	testkit.Await(t, "an heir", func() bool {
		_, added := leader.State().Mon.ByName("d")
		return added
	})
	if silence := time.Since(answered); silence < time.Duration(f.set.OutAfter) {
		t.Errorf("an heir was added after a silence of %v", silence)
	}
}

func TestFourMonitorsOfAnOlderReleaseLoseTheDeadOne(t *testing.T) {
	f := newFleet(t)
	f.commit(&mon.MonAdd{Info: monitorOf("d")})
	f.start("d")
	f.waitVoter("d")
	f.stop("c")
	f.endOSD("c")
	testkit.Await(t, "three voters", func() bool {
		mons, voters := describe(f.up[f.leader()])
		return mons == "abd" && voters == "abd"
	})
}

// The rack of mon.c has just lost power, so the leader and mon.b are the only majority.
func TestALeaderYieldsOnlyToMonitorsThatAnswerAfterItsDoubt(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	mustFence(t, q.client(), 1)
	name := q.leader()
	leader, lost := q.up[name], map[string]string{"a": "b", "b": "c", "c": "a"}[name]
	q.stop(lost)
	leader.Doubt()
	leader.Doubt() // it has decided on the first
	if leader.Abstains() {
		t.Fatal("it has yielded to one monitor of three")
	}
	q.start(lost)
	testkit.Await(t, "a leader that yields to two", func() bool {
		leader = q.up[q.leader()]
		leader.Doubt()
		leader.Doubt()
		return leader.Abstains()
	})
}
