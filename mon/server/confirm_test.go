package server

import (
	"testing"
	"time"
)

func TestOnlyFreshAnswersOfVotersConfirmALeader(t *testing.T) {
	members := []QuorumMember{{Member: "a", Voter: true}, {Member: "b", Voter: true}, {Member: "c", Voter: true}, {Member: "d"}}
	asked := time.Now()
	trans := newWitnessTransport(nil)
	confirmed := func() bool { return trans.majority(members, "a", witness{2, asked}) }
	trans.record("b", witness{2, asked.Add(-time.Second)})
	if confirmed() {
		t.Error("confirmed by the answer to an earlier heartbeat")
	}
	trans.record("b", witness{3, asked.Add(time.Second)})
	if confirmed() {
		t.Error("confirmed in another term")
	}
	trans.record("d", witness{2, asked.Add(time.Second)})
	if confirmed() {
		t.Error("confirmed by a non-voter")
	}
	trans.record("c", witness{2, asked.Add(time.Second)})
	if !confirmed() {
		t.Error("not confirmed by two of three voters")
	}
}

func TestClockLeavesOutAStandstill(t *testing.T) {
	var c listeningClock
	start := time.Now()
	first := c.at(start)
	if got := time.Duration(c.at(start.Add(tickEvery)) - first); got != tickEvery {
		t.Errorf("a tick took %v", got)
	}
	if got := time.Duration(c.at(start.Add(time.Minute)) - first); got > time.Second {
		t.Errorf("a standstill counted as %v", got)
	}
}
