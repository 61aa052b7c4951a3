package server_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

func TestNonVoterDoesNotConfirmALease(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	c := q.client()
	mustFence(t, c, 1)
	var leader string
	var others []string
	testkit.Await(t, "a demotion", func() error {
		leader = q.leader()
		others = slices.DeleteFunc([]string{"a", "b", "c"}, func(n string) bool { return n == leader })
		return q.up[leader].Demote(others[0])
	})
	beacon := &wire.MDSBeacon{Seq: 1, Name: "a", Instance: wire.Instance{Kind: wire.KindMDS, Nonce: 1}, Addr: "mem:mds", Rank: wire.NoRank}
	if _, err := c.Call(within(t), beacon); err != nil {
		t.Fatal(err)
	}

	q.net.pull(others[1])
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if ack, err := c.Call(ctx, beacon); err == nil {
		t.Fatalf("one of two voters granted a lease: %+v", ack)
	}
}

func TestLeaderHandsOver(t *testing.T) {
	q := newTrio(t)
	q.start("a", "b", "c")
	c := q.client()
	before := mustFence(t, c, 1)
	old := q.up[q.leader()]
	term := old.RaftState().Term
	testkit.Await(t, "the hand-over", old.HandOver) // it may time out on a busy host
	if now := old.RaftState(); now.State == "Leader" && now.Term == term {
		t.Fatal("it still leads")
	}
	if after := mustFence(t, c, 2); after <= before {
		t.Errorf("epoch %d after %d", after, before)
	}
}
