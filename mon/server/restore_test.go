package server_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon/server"
)

// restoreFirst stops all monitors, and starts mon.a from a backup. The others keep their stores.
func (s *site) restoreFirst() {
	backup := s.up[s.leader()].State()
	for _, name := range []string{"a", "b", "c"} {
		s.stop(name)
	}
	s.wipe("a")
	noError(s.t, server.Restore(filepath.Join(s.dir, "a"), "a", backup))
	s.start("a")
	s.leader()
}

// wantRefilledAfterRestore does to the monitors what their next starts do.
func (s *site) wantRefilledAfterRestore(names ...string) {
	s.t.Helper()
	for _, name := range names {
		if mark := s.wantStale(name); !mark.Restored || mark.Served {
			s.t.Errorf("the mark of mon.%s is %+v", name, mark)
		}
		noError(s.t, raftstore.SetAside(filepath.Join(s.dir, name), raftstore.ErrStale))
	}
	s.start(names...)
	for _, name := range names {
		testkit.Await(s.t, "the restored history on mon."+name, func() bool {
			osds := s.up[name].State().OSD
			return fenced(osds, realChange) && !fenced(osds, secondChange)
		})
	}
}

func TestAStoreFromBeforeARestoreIsRefilled(t *testing.T) {
	for _, restores := range []int{1, 2} {
		t.Run(fmt.Sprint("restores=", restores), func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			for range restores - 1 {
				s.restoreFirst()
				s.wipe("b")
				s.wipe("c")
				s.start("b", "c")
				s.waitVoter("b")
				s.waitVoter("c")
			}
			s.restoreFirst()
			boot(t, s.client(), 0)
			mustFence(t, s.client(), realChange)
			s.start("b")
			s.wantRefilledAfterRestore("b")
		})
	}
}

func TestAQuorumFromBeforeARestoreGivesWay(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.restoreFirst()
	mustFence(t, s.client(), realChange)
	s.stop("a")
	s.start("b", "c")
	mustFence(t, s.client(), secondChange)
	s.start("a")
	boot(t, client(t, s.net.from("client"), "mem:mon.a"), 0)
	s.wantRefilledAfterRestore("b", "c")
}

// Without an OSD the restore may be a trial, so the old store stays as it is.
func TestARestoredMonitorAdmitsNoStoreFromBefore(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.restoreFirst()
	s.start("b")
	answer := s.up["a"].Admit(s.up["b"])
	if slices.ContainsFunc(s.up["a"].Quorum(), func(m server.QuorumMember) bool { return m.Member == s.up["b"].Member() }) {
		t.Fatalf("the old store is a member, after the answer %+v", answer)
	}
}
