package server_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// The changes that the real cluster and the second one commit.
const realChange, secondChange = 1, 100

// manyElections is far more than the real monitors hold in a test.
const manyElections = 1000

// moveAfterImage takes an image of mon.a, and moves mon.c to d. The heir gets a snapshot.
func moveAfterImage(t *testing.T) *fleet {
	f := newFleet(t)
	f.takeImage(4)
	f.kill("c", "d")
	for _, d := range f.up {
		noError(t, d.TrimLog())
	}
	f.start("d")
	f.awaitEnd("abd")
	f.awaitOn(realChange, "b", "d")
	f.set.OutAfter = int64(time.Hour)
	for _, name := range []string{"a", "b", "d"} {
		f.stop(name)
	}
	return f
}

// awaitOn waits until the monitors have applied a change, and would know their lineage after a restart.
func (f *fleet) awaitOn(change uint64, names ...string) {
	f.t.Helper()
	for _, name := range names {
		testkit.Await(f.t, "the change on mon."+name, func() bool { return fenced(f.up[name].State().OSD, change) && f.up[name].LineageIsNoted() })
	}
}

// leaderAmong also answers for monitors that the client cannot reach.
func (f *fleet) leaderAmong(names ...string) (leader string) {
	f.t.Helper()
	testkit.Await(f.t, fmt.Sprint("a leader among ", names), func() bool {
		i := slices.IndexFunc(names, func(name string) bool { return f.up[name].Leading() })
		leader = names[max(i, 0)]
		return i >= 0
	})
	return leader
}

// serveSecondCluster lets the image and the removed monitor elect a leader, and boot the OSD of a.
// Their term is as if they had held so many elections before.
func (f *fleet) serveSecondCluster(elections uint64) {
	f.putBack(4)
	store, err := raftstore.Open(filepath.Join(f.dir, "a"), hclog.NewNullLogger(), func(err error) { f.t.Error(err) })
	noError(f.t, err)
	term, err := store.GetUint64([]byte("CurrentTerm"))
	noError(f.t, errors.Join(err, store.SetUint64([]byte("CurrentTerm"), term+elections), store.Close()))
	f.start("a", "c")
	boot := &mon.OSDBoot{Level: wire.CurrentLevel, OSDBoot: wire.OSDBoot{UUID: wire.UUID{9}, Addr: "mem:osd.a", Host: "a", Total: 1 << 30,
		Instance: wire.Instance{Kind: wire.KindOSD, Nonce: 2}}}
	testkit.Await(f.t, "a boot", func() error { return f.up[f.leaderAmong("a", "c")].Commit(boot) })
	unaware := f.client()
	mustFence(f.t, unaware, secondChange)
	unaware.Close()
	f.awaitOn(secondChange, "a", "c")
}

func (f *fleet) wantSuperseded(name string) {
	f.t.Helper()
	if mark := f.wantStale(name); !mark.Superseded || len(mark.OSDs) > 0 {
		f.t.Errorf("the mark of mon.%s is %+v", name, mark)
	}
}

// wantOwnTerm checks that no term of the second quorum has reached the monitors, which is how it would depose
// their leader. Their own term may rise: two of three voters hold an election whenever one stalls for a lease.
func (f *fleet) wantOwnTerm(names ...string) {
	f.t.Helper()
	for _, name := range names {
		if term := f.up[name].RaftState().Term; term >= manyElections {
			f.t.Errorf("mon.%s has taken the term %d from the second quorum", name, term)
		}
	}
}

// wantUnmoved watches for some election timeouts that the monitors go on without a change of the other side.
func (f *fleet) wantUnmoved(foreign uint64, names ...string) {
	f.t.Helper()
	for _, name := range names {
		select {
		case err := <-f.up[name].Failed():
			f.t.Fatal(err)
		case <-time.After(2 * time.Second / time.Duration(len(names))):
		}
		if fenced(f.up[name].State().OSD, foreign) {
			f.t.Fatalf("mon.%s has taken the other history", name)
		}
	}
}

func TestAnImageAndARemovedMonitorGiveWayToTheRealQuorum(t *testing.T) {
	for _, elections := range []uint64{0, manyElections} { // so that their term is about the real one, or above it
		t.Run(fmt.Sprint("elections=", elections), func(t *testing.T) {
			f := moveAfterImage(t)
			f.serveSecondCluster(elections)
			f.net.split("a", "c")
			f.start("b", "d")
			leader := f.up[f.leaderAmong("b", "d")]
			f.net.split()
			f.wantSuperseded("a")
			f.wantOwnTerm("b", "d")
			if !leader.LastAnswer("a").IsZero() {
				t.Error("the image has followed the real leader, with its own history")
			}
			f.stop("c")
			f.refill(realChange, secondChange)
		})
	}
}

// All have restarted, so that none has applied its log. Each of the two lists the other as a voter.
func TestARealMonitorWithoutAQuorumElectsNoImage(t *testing.T) {
	f := moveAfterImage(t)
	f.serveSecondCluster(manyElections)
	f.stop("a")
	f.stop("c")
	f.start("a", "b")
	f.wantUnmoved(secondChange, "a", "b")
	if f.up["a"].Leading() || f.up["b"].Leading() {
		t.Fatal("the two histories have formed a quorum")
	}
	f.wantOwnTerm("b")
	f.start("d")
	f.wantSuperseded("a")
	f.refill(realChange, secondChange)
}

func TestTwoHistoriesThatHaveBothChangedTheirVotersKeepTheirStores(t *testing.T) {
	f := moveAfterImage(t)
	f.serveSecondCluster(manyElections)
	f.command("mon rm b")
	f.awaitOn(secondChange, "a", "c")
	f.start("b", "d")
	f.leaderAmong("b", "d")
	f.wantUnmoved(secondChange, "b", "d")
	f.wantUnmoved(realChange, "a", "c")
}

func TestAClusterThatHasShrunkToOneMonitorOutlastsASecondQuorum(t *testing.T) {
	f := newFleet(t)
	f.takeImage(4)
	f.stop("c")
	f.command("mon rm c")
	f.command("mon rm a")
	mustFence(t, f.client(), realChange)
	f.awaitOn(realChange, "b")
	end := f.up["b"].LastIndex()
	f.stop("b")
	f.serveSecondCluster(0)
	c := f.client()
	for nonce := range end {
		mustFence(t, c, secondChange+1+nonce)
	}
	f.stop("a")
	f.stop("c")
	f.start("a", "c") // they note a higher index than mon.b has
	f.leaderAmong("a", "c")
	f.start("b")
	f.wantSuperseded("a")
	f.wantUnmoved(secondChange, "b")
}

// Somebody tries out the removal of a monitor on copies of all servers.
func TestCopiesOfTheServersDoNotEndTheOriginals(t *testing.T) {
	f := newFleet(t)
	copies := &site{trio: newTrio(t)}
	for _, name := range []string{"a", "b", "c"} {
		f.stop(name)
		noError(t, os.CopyFS(filepath.Join(copies.dir, name), os.DirFS(filepath.Join(f.dir, name))))
	}
	copies.start("a", "b")
	copies.command("mon rm c")
	f.start("a", "b", "c")
	mustFence(t, f.client(), realChange)
	f.awaitOn(realChange, "a", "b", "c")
	for _, d := range f.up {
		d.Meet(copies.up[copies.leader()])
	}
	f.wantUnmoved(secondChange, "a", "b", "c")
	for name := range f.up {
		if mark, err := raftstore.ReadStaleMark(filepath.Join(f.dir, name)); mark != nil || err != nil {
			t.Errorf("mon.%s has the mark %+v (%v)", name, mark, err)
		}
	}
}

func TestAnImageFromBeforeAMoveThatHasNotServedCatchesUp(t *testing.T) {
	f := moveAfterImage(t)
	f.putBack(4)
	f.start("a", "b") // the quorum needs its vote
	f.awaitOn(realChange, "a")
	f.wantUnmoved(secondChange, "a", "b")
}
