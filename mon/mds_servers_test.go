package mon

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// mdsFleet plays MDS daemons that do as their acks say. A name's first letter is its server.
type mdsFleet struct {
	*stage
	daemons []*wire.MDSBeacon
	lives   int
	yields  int
}

func (f *mdsFleet) start(names ...string) {
	for _, name := range names {
		f.lives++
		f.daemons = append(f.daemons, &wire.MDSBeacon{Name: name, Instance: inst(wire.KindMDS, f.lives, f.lives),
			Addr: fmt.Sprintf("%s:%d", name[:1], f.lives), Rank: wire.NoRank, CanFollow: true})
	}
}

func (f *mdsFleet) switchOff(server string) {
	f.daemons = slices.DeleteFunc(f.daemons, func(m *wire.MDSBeacon) bool { return m.Name[:1] == server })
}

func (f *mdsFleet) send(m wire.MDSBeacon) (ack wire.MDSBeaconAck) {
	f.sent = nil
	f.step(Message{From: ConnID(1000 + m.Instance.Num), Peer: m.Instance, Msg: &m})
	for ; len(f.ver) > 0; f.ver = f.ver[1:] {
		f.step(Verified{Verify: f.ver[0]})
	}
	for _, s := range f.sent {
		if a, ok := s.Msg.(*wire.MDSBeaconAck); ok {
			ack = *a
		}
	}
	return ack
}

// run sends each daemon's beacon once a second, the later daemons later in the second.
func (f *mdsFleet) run(seconds int) {
	for range seconds {
		daemons := slices.Clone(f.daemons)
		for _, m := range daemons {
			f.now += second / int64(len(daemons))
			m.Seq++
			ack := f.send(*m)
			m.Rank, m.Follows = ack.Rank, ack.Follow
			if ack.Rank != wire.NoRank {
				m.State = uint8(clustermap.RankActive)
			}
			if ack.Yield {
				f.yields++
				m.State = uint8(clustermap.RankStopped)
				f.send(*m)
				f.daemons = slices.DeleteFunc(f.daemons, func(o *wire.MDSBeacon) bool { return o == m })
				f.start(m.Name)
			}
		}
	}
}

// servers lists the server of each active rank, sorted.
func (f *mdsFleet) servers() string {
	var hosts []string
	for _, in := range f.s.FS.Ranks {
		if in.State == clustermap.RankActive {
			hosts = append(hosts, in.Daemon.Host())
		}
	}
	slices.Sort(hosts)
	return strings.Join(hosts, "")
}

func TestRanksAndFollowersSpreadOverServers(t *testing.T) {
	f := &mdsFleet{stage: running(t)}
	f.start("a", "a+2", "b", "b+2", "c", "c+2")
	f.run(5)
	f.command("fs", "set", "ranks", "3")
	f.run(10)
	followers := 0
	for _, m := range f.daemons {
		if m.Follows != 0 && f.s.FS.Ranks[m.Follows-1].Daemon.Host() != m.Name[:1] {
			followers++
		}
	}
	if f.servers() != "abc" || followers < 2 {
		t.Fatalf("the ranks are on %s, and %d have a follower on another server", f.servers(), followers)
	}

	for _, server := range []string{"a", "b", "c"} {
		f.switchOff(server)
		f.run(6)
		if got := f.servers(); len(got) != 3 || strings.Contains(got, server) {
			t.Fatalf("without server %s the ranks are on %s", server, got)
		}
		f.start(server, server+"+2")
		f.yields = 0
		f.run(20)
		if f.yields != 0 {
			t.Errorf("a rank moved as soon as server %s was back", server)
		}
		f.run(100)
		if f.servers() != "abc" || f.yields != 1 {
			t.Fatalf("after the return of server %s and %d moves, the ranks are on %s", server, f.yields, f.servers())
		}
	}
}

// The standby on the failed server was heard after the holder, so it is still listed.
func TestRankAvoidsTheServerThatFellSilent(t *testing.T) {
	f := &mdsFleet{stage: running(t)}
	f.command("fs", "set", "ranks", "2")
	f.start("a", "b", "a+2", "b+2")
	for _, m := range f.daemons {
		m.CanFollow = false
	}
	f.run(5)
	sibling := f.daemons[2].Instance
	f.switchOff("a")
	f.run(6)
	if f.servers() != "bb" || f.s.OSD.IsBlocklisted(sibling) {
		t.Errorf("the ranks are on %q, or a+2 was given one and fenced", f.servers())
	}
}

func TestMDSCountIsNotLoweredBelowTheRanks(t *testing.T) {
	f := &mdsFleet{stage: running(t)}
	f.start("a", "a+2", "a+3", "b", "b+2", "b+3")
	f.command("fs", "set", "ranks", "3")
	f.run(5)
	for value, refused := range map[string]bool{"3": false, "2": false, "1": true, "": true} {
		if err := checkMDSCount(f.s.FS, value); (err != nil) != refused {
			t.Errorf("%s = %q: %v", MDSPerServer, value, err)
		}
	}
}
