package server_test

import (
	"encoding/json"
	"testing"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// A joiner behind a firewall can ask for a vote but receives no log. In a young cluster even an
// empty log is only a few entries behind.
func TestMonitorWithoutTheLogGetsNoVote(t *testing.T) {
	q := newTrio(t)
	q.mons = q.mons[:1]
	q.start("a")
	c := client(t, q.net.from("client"), "mem:mon.a")
	mustFence(t, c, 1)
	args, err := json.Marshal([]string{"mon", "add", "b", "mem:mon.b", "mem:raft.b"})
	if err == nil {
		_, err = c.Call(within(t), &wire.MonCommand{Args: args})
	}
	if err != nil {
		t.Fatal(err)
	}
	self := msgr.Peer{Cluster: cluster, Instance: wire.Instance{Kind: wire.KindMon, Nonce: 1}}
	joiner, err := msgr.DialCaller(within(t), q.net.from("b"), "mem:mon.a", self, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer joiner.Close()
	for _, applied := range []uint64{0, 0, 2} { // 2: left from an earlier membership
		join := &wire.MonJoin{Name: "b", Member: "b/1", Addr: "mem:mon.b", RaftAddr: "mem:raft.b", Applied: applied}
		if _, _, err := joiner.Call(within(t), join); err != nil {
			t.Fatal(err)
		}
		if members := q.up["a"].Quorum(); len(members) != 2 || members[1].Voter {
			t.Fatalf("with %d entries applied, the quorum is %v", applied, members)
		}
	}
	mustFence(t, c, 2)
}
