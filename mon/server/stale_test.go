package server_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// site grows as one of servers does: the second monitor votes only once there is a third.
type site struct {
	*trio
	images map[int]string // of mon.a's store, by the number of monitors that it knew
}

func monitorOf(name string) clustermap.MonInfo {
	return clustermap.MonInfo{Name: name, Addr: "mem:mon." + name, RaftAddr: "mem:raft." + name}
}

func newSite(t *testing.T) *site {
	s := newSiteOf(t, "a", "b", "c")
	s.waitVoter("b")
	s.waitVoter("c")
	for name, d := range s.up { // without the leader, a monitor gives no vote to one whose promotion it has missed
		testkit.Await(t, "mon."+name+" knows all voters", func() bool {
			_, voters := describe(d)
			return voters == "abc"
		})
	}
	return s
}

func newSiteOf(t *testing.T, names ...string) *site {
	s := &site{trio: newTrio(t), images: map[int]string{}}
	s.mons = nil
	for i, name := range names {
		s.mons = append(s.mons, monitorOf(name))
		if i == 0 {
			s.start("a")
		}
		s.register(name)
		if i == 2 {
			s.takeImage(3)
		}
		if i > 0 {
			s.start(name)
			noError(t, s.up[name].WaitQuorum(within(t)))
		}
		if i < 2 {
			s.takeImage(i + 1)
		}
	}
	return s
}

// commit repeats a change until a leader has taken it.
func (s *site) commit(c mon.Change) {
	s.t.Helper()
	testkit.Await(s.t, c.String(), func() error { return s.up[s.leader()].Commit(c) })
}

func (s *site) register(name string) {
	in := monitorOf(name)
	s.commit(&mon.ServerRegister{Named: true, Server: mon.Server{ID: name, Name: name, Addr: in.Addr, RaftAddr: in.RaftAddr, Started: true}})
}

func (s *site) takeImage(monitors int) {
	s.stop("a")
	s.images[monitors] = s.t.TempDir()
	noError(s.t, os.CopyFS(s.images[monitors], os.DirFS(filepath.Join(s.dir, "a"))))
	s.startKnowing("a", 1)
	s.leader()
}

// startKnowing starts a monitor whose configuration lists only the first monitors.
func (s *site) startKnowing(name string, monitors int) {
	all := s.mons
	s.mons = all[:monitors]
	s.start(name)
	s.mons = all
}

func (s *site) putBack(monitors int) {
	s.stop("a")
	s.wipe("a")
	noError(s.t, os.CopyFS(filepath.Join(s.dir, "a"), os.DirFS(s.images[monitors])))
}

// wantExposed waits until mon.a gives up, and returns the mark on its store.
func (s *site) wantExposed() raftstore.StaleMark {
	s.t.Helper()
	return s.wantStale("a")
}

func (s *site) wantStale(name string) raftstore.StaleMark {
	s.t.Helper()
	select {
	case err := <-s.up[name].Failed():
		if !errors.Is(err, raftstore.ErrStale) {
			s.t.Fatal(err)
		}
	case <-within(s.t).Done():
		s.t.Fatalf("mon.%s goes on with its old store", name)
	}
	s.stop(name)
	dir := filepath.Join(s.dir, name)
	if _, err := raftstore.Check(dir); !errors.Is(err, raftstore.ErrDamaged) {
		s.t.Fatalf("the next start finds: %v", err)
	}
	mark, err := raftstore.ReadStaleMark(dir)
	noError(s.t, err)
	return *mark
}

// refill does to mon.a what its next start does, and checks that all have the commit kept and not dropped.
func (s *site) refill(kept, dropped uint64) {
	s.t.Helper()
	s.leader()
	noError(s.t, raftstore.SetAside(filepath.Join(s.dir, "a"), raftstore.ErrStale))
	s.start("a")
	s.waitVoter("a")
	for name, d := range s.up {
		testkit.Await(s.t, "the real history on mon."+name, func() bool { return fenced(d.State().OSD, kept) && !fenced(d.State().OSD, dropped) })
	}
}

func (s *site) command(line string) {
	s.t.Helper()
	args, err := json.Marshal(strings.Fields(line))
	noError(s.t, err)
	c := s.client()
	testkit.Await(s.t, line, func() error {
		reply, err := c.Call(within(s.t), &wire.MonCommand{Args: args})
		if r, ok := reply.(*wire.MonCommandReply); ok && r.Errno != 0 && r.Errno != mon.ENOENT {
			return errors.New(r.Text)
		}
		return err
	})
}

// hostMemory is the file of a host.
type hostMemory struct {
	mu     sync.Mutex
	growth clustermap.Growth
}

func (h *hostMemory) Growth() clustermap.Growth {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.growth
}

func (h *hostMemory) RememberGrowth(g clustermap.Growth) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.growth = g
}

// visit connects from a host with this memory, and leaves again.
func (s *site) visit(ctx context.Context, memory *hostMemory, addrs ...string) error {
	c, err := monc.Dial(ctx, monc.Config{Net: s.net.from("client"), Addrs: addrs, Growth: memory, Log: testLog("client"),
		Self: msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 1}, Cluster: cluster}})
	if err == nil {
		c.Close()
	}
	return err
}

func (s *site) hostThatSawItGrow() *hostMemory {
	memory := &hostMemory{}
	testkit.Await(s.t, "a host that has seen several voters", func() bool {
		noError(s.t, s.visit(within(s.t), memory, "mem:mon.a", "mem:mon.b"))
		return memory.Growth().Index > 0
	})
	return memory
}

func eachImage(t *testing.T, test func(t *testing.T, s *site, monitors int)) {
	for i, stage := range []string{"alone", "with a second monitor", "with a third in the map"} {
		t.Run(stage, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			mustFence(t, s.client(), 1)
			test(t, s, i+1)
		})
	}
}

func TestAnEarlyImageIsExposedByTheRunningMonitors(t *testing.T) {
	eachImage(t, func(t *testing.T, s *site, monitors int) {
		for range 2 { // the second time, its name has another identity
			s.putBack(monitors)
			s.leader()
			s.startKnowing("a", 1)
			if s.wantExposed().Served {
				t.Error("its mark says that it has served")
			}
			s.refill(1, 0)
		}
	})
}

func TestAnEarlyImageThatStartsFirstOverwritesNothing(t *testing.T) {
	eachImage(t, func(t *testing.T, s *site, monitors int) {
		memory := s.hostThatSawItGrow()
		s.stop("b")
		s.stop("c")
		s.putBack(monitors)
		// Nobody can tell it, so it serves. Its terms and its log grow past those of the others.
		for range 3 {
			s.stop("a")
			s.startKnowing("a", 1)
			unaware := client(t, s.net.from("client"), "mem:mon.a")
			for nonce := range uint64(20) {
				mustFence(t, unaware, 100+nonce)
			}
			unaware.Close()
		}
		testkit.Await(t, "a refusal by a host that knows better", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			err := s.visit(ctx, memory, "mem:mon.a")
			if err == nil {
				t.Fatal("a host that has seen the larger cluster uses the image")
			}
			return errors.Is(err, monc.ErrStaleMonitor)
		})
		s.start("b", "c")
		if !s.wantExposed().Served {
			t.Error("its mark does not say that it has served")
		}
		s.refill(1, 100)
	})
}

func TestAnEarlyImageIsExposedAfterItsMonitorWasRemoved(t *testing.T) {
	s := newSite(t)
	s.stop("a")
	s.command("mon rm a")
	s.putBack(1)
	s.startKnowing("a", 1)
	s.wantExposed()
}

// mon.c misses its removal, and still lists mon.a as one of three voters.
func TestAMonitorThatIsAloneAgainIsNotStale(t *testing.T) {
	s := newSite(t)
	memory := s.hostThatSawItGrow()
	s.stop("c")
	s.command("mon rm c")
	s.command("mon rm b")
	s.stop("b")
	s.stop("a")
	s.start("c", "a")
	select {
	case err := <-s.up["c"].Failed(): // so the two have greeted each other
		if !errors.Is(err, server.ErrRemoved) {
			t.Fatal(err)
		}
	case err := <-s.up["a"].Failed():
		t.Fatal(err)
	}
	noError(t, s.visit(within(t), memory, "mem:mon.a"))
}

func TestARestoredMonitorIsNotStale(t *testing.T) {
	s := newSite(t)
	c := s.client()
	for nonce := range uint64(150) {
		mustFence(t, c, 1+nonce)
	}
	memory, backup := s.hostThatSawItGrow(), s.up[s.leader()].State()
	memory.RememberGrowth(clustermap.Growth{Index: s.up[s.leader()].RaftState().Commit})
	for _, name := range []string{"a", "b", "c"} {
		s.stop(name)
		s.wipe(name)
	}
	noError(t, server.Restore(filepath.Join(s.dir, "a"), "a", backup))
	s.start("a")
	noError(t, s.visit(within(t), memory, "mem:mon.a"))
	s.start("b", "c")
	s.waitVoter("b")
	s.waitVoter("c")
}

// restoreSecond stops both monitors, and starts mon.b from a backup.
func (s *site) restoreSecond() {
	backup := s.up["a"].State()
	s.stop("a")
	s.stop("b")
	s.wipe("b")
	noError(s.t, server.Restore(filepath.Join(s.dir, "b"), "b", backup))
	s.start("b")
}

func TestARestoredSoleVoterExposesTheEarlierOne(t *testing.T) {
	for _, monitors := range []int{1, 2} {
		s := newSiteOf(t, "a", "b")
		s.restoreSecond()
		boot(t, s.client(), 0)
		s.putBack(monitors)
		s.startKnowing("a", monitors)
		s.wantExposed()
	}
}

func TestARestoreWithoutOSDsDeposesNobody(t *testing.T) {
	s := newSiteOf(t, "a", "b")
	s.restoreSecond()
	s.leader()
	s.start("a") // it greets mon.b before it serves
	testkit.Await(t, "mon.a serves", s.up["a"].Leading)
}

func TestAnImageOfOneOfThreeVotersKeepsItsStore(t *testing.T) {
	s := newSite(t)
	s.takeImage(4)
	mustFence(t, s.client(), 1)
	s.putBack(4)
	s.start("a")
	testkit.Await(t, "mon.a has caught up", func() bool { return fenced(s.up["a"].State().OSD, 1) })
	if !slices.ContainsFunc(s.up[s.leader()].Quorum(), func(m server.QuorumMember) bool { return m.Member == "a" && m.Voter }) {
		t.Error("mon.a has lost its identity")
	}
}

func TestAnImageFromBeforeARefillIsRefilled(t *testing.T) {
	s := newSite(t)
	s.takeImage(4)
	mustFence(t, s.client(), 1)
	s.stop("a")
	s.refill(1, 0)
	s.putBack(4)
	s.start("a")
	if !s.wantExposed().Replaced {
		t.Error("its mark does not say that it was replaced")
	}
	s.refill(1, 0)
}
