package server_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// fenceOnFirst commits changes on mon.a, as a host that knows no better.
func (s *site) fenceOnFirst(first, count uint64) {
	unaware := client(s.t, s.net.from("client"), "mem:mon.a")
	defer unaware.Close()
	for nonce := range count {
		mustFence(s.t, unaware, first+nonce)
	}
}

func (s *site) bootOSD(id wire.OSDID, nonce uint64) {
	s.commit(&mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: id, UUID: wire.UUID{byte(id + 1)}, Addr: fmt.Sprint("mem:osd.", id),
		Instance: wire.Instance{Kind: wire.KindOSD, Num: uint32(id), Nonce: nonce}}})
}

// awaitSecond waits until mon.b has a change and the offices of mon.a.
func (s *site) awaitSecond(nonce uint64) {
	testkit.Await(s.t, "mon.b has caught up", func() bool {
		return fenced(s.up["b"].State().OSD, nonce) && slices.Equal(s.up["b"].Offices(), s.up["a"].Offices())
	})
}

// eachImageOfTwo has two servers, whose second monitor has changes that the image of the first lacks.
func eachImageOfTwo(t *testing.T, test func(t *testing.T, s *site, monitors int)) {
	for i, stage := range []string{"alone", "with a second monitor"} {
		t.Run(stage, func(t *testing.T) {
			t.Parallel()
			s := newSiteOf(t, "a", "b")
			s.bootOSD(0, 1)
			s.fenceOnFirst(1, 5)
			s.awaitSecond(5)
			test(t, s, i+1)
		})
	}
}

// restoreFromSecond does what the message of the exposed monitor says.
func (s *site) restoreFromSecond() {
	s.t.Helper()
	_, backup, err := s.up["b"].StateForBackup()
	noError(s.t, err)
	s.stop("b")
	s.wipe("a")
	noError(s.t, server.Restore(filepath.Join(s.dir, "a"), "a", backup))
	s.start("b", "a") // the old store of mon.b must not expose the restored one
	s.leader()
	if osds := s.up["a"].State().OSD; !fenced(osds, 5) || fenced(osds, 100) {
		s.t.Error("mon.b has not kept the real history")
	}
}

func TestAMonitorWithoutAVoteExposesAnImageBeforeItServes(t *testing.T) {
	eachImageOfTwo(t, func(t *testing.T, s *site, monitors int) {
		s.putBack(monitors)
		s.startKnowing("a", 1)
		if mark := s.wantExposed(); mark.Served || !mark.Voteless {
			t.Errorf("its mark is %+v", mark)
		}
		s.restoreFromSecond()
	})
}

func TestAMonitorWithoutAVoteExposesAnImageThatHasOvertakenIt(t *testing.T) {
	for _, trimmed := range []bool{false, true} {
		t.Run(fmt.Sprint("trimmed=", trimmed), func(t *testing.T) {
			t.Parallel()
			eachImageOfTwo(t, func(t *testing.T, s *site, monitors int) {
				end := s.up["b"].LastIndex()
				s.stop("b")
				s.putBack(monitors)
				s.startKnowing("a", 1)
				s.fenceOnFirst(100, end)
				if trimmed {
					noError(t, s.up["a"].TrimLog())
				}
				s.start("b")
				if !s.wantExposed().Served {
					t.Error("its mark does not say that it has served")
				}
				s.restoreFromSecond()
			})
		})
	}
}

func TestAMonitorWithoutAVoteThatLagsExposesNothing(t *testing.T) {
	s := newSiteOf(t, "a", "b")
	for round, trimmed := range []bool{false, true} {
		s.stop("b")
		s.stop("a")
		s.start("a")
		first := uint64(10 * (round + 1))
		s.fenceOnFirst(first, 5)
		if trimmed {
			noError(t, s.up["a"].TrimLog())
		}
		s.start("b")
		s.awaitSecond(first + 4)
	}
}

func TestAHostThatHasSeenTwoMonitorsPassesOverAnImageOfOne(t *testing.T) {
	s, memory := newSiteOf(t, "a", "b"), &hostMemory{}
	noError(t, s.visit(within(t), memory, "mem:mon.a"))
	noError(t, s.visit(within(t), memory, "mem:mon.a"))
	s.stop("b")
	s.putBack(1)
	s.startKnowing("a", 1)
	testkit.Await(t, "a refusal", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		err := s.visit(ctx, memory, "mem:mon.a")
		if err == nil {
			t.Fatal("the host uses the image")
		}
		return errors.Is(err, monc.ErrStaleMonitor)
	})
}

func TestARestartedImageRemembersWhichOSDsItHasServed(t *testing.T) {
	s := newSiteOf(t, "a")
	s.bootOSD(0, 1)
	s.takeImage(1)
	for _, name := range []string{"b", "c"} {
		s.mons = append(s.mons, monitorOf(name))
		s.register(name)
		s.start(name)
	}
	s.waitVoter("b")
	s.waitVoter("c")
	s.fenceOnFirst(1, 1)
	for _, name := range []string{"b", "c"} { // they must know of their votes, to elect a leader
		testkit.Await(t, "mon."+name+" has caught up", func() bool { return fenced(s.up[name].State().OSD, 1) && len(s.up[name].Offices()) > 0 })
	}
	s.stop("b")
	s.stop("c")
	s.putBack(1)
	s.startKnowing("a", 1)
	s.bootOSD(1, 2)
	s.stop("a")

	s.start("b", "c")
	s.leader()
	s.startKnowing("a", 1)
	if mark := s.wantExposed(); !mark.Served || !slices.Equal(mark.OSDs, []int32{1}) {
		t.Errorf("its mark is %+v", mark)
	}
}
