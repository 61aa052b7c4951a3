package server_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// confirmRemoval asks as the server of a monitor does that has got a map of these others.
func (f *fleet) confirmRemoval(name string, others ...string) error {
	q := server.Inquiry{Net: f.net.from("client"), Log: testLog("server"), Name: name, Dir: filepath.Join(f.dir, name),
		Self: msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 1}, Cluster: cluster}}
	for _, other := range others {
		q.Mons = append(q.Mons, monitorOf(other))
	}
	return server.ConfirmRemoval(within(f.t), q)
}

func TestOnlyTheRealQuorumStopsAMonitor(t *testing.T) {
	f := moveAfterImage(t)
	if f.confirmRemoval("c", "a", "b", "d") == nil {
		t.Fatal("silence confirms a removal")
	}
	f.serveSecondCluster(0)
	testkit.Await(t, "the doubt about the second quorum's leader", func() bool {
		err := f.confirmRemoval("d", "a", "b", "c")
		if err == nil {
			t.Fatal("the second quorum stops the heir")
		}
		return strings.Contains(err.Error(), "old image")
	})
	f.stop("a")
	f.stop("c")
	f.start("b", "d")
	testkit.Await(t, "the removal of mon.c, which has run in the second quorum", func() error { return f.confirmRemoval("c", "a", "b", "d") })
}

func TestTheRemovalOfARunningMonitorIsConfirmed(t *testing.T) {
	f := newFleet(t)
	mustFence(t, f.client(), realChange)
	f.awaitOn(realChange, "c")
	f.command("mon rm c")
	testkit.Await(t, "the removal of mon.c", func() error { return f.confirmRemoval("c", "a", "b") })
}
