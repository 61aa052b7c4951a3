package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// A server that returns from an early image may run a cluster of its own before the others expose its
// monitor. Its daemons then have maps of another history, and its OSDs have logs whose versions the real
// cluster has given to other writes. So the server starts anew, and keeps those OSDs from starting.

// forkedMapsSuffix is added to the name of such an OSD's file of maps.
const forkedMapsSuffix = ".forked"

var errForked = errors.New("this server has run a second cluster, from an old image")

func (s *server) monStore() string { return s.state.file("mon." + s.state.Name + "/store") }

// forkMark returns the monitor's mark if it has served a second cluster.
func (s *server) forkMark() *raftstore.StaleMark {
	mark, err := raftstore.ReadStaleMark(s.monStore())
	if err != nil {
		s.env.Log.Warn().Err(err).Msg("cannot tell whether this server has run a second cluster")
	}
	if mark == nil || !mark.Served {
		return nil
	}
	return mark
}

func (s *server) hasUnsettledFork() bool { return !s.forkSettled.Load() && s.forkMark() != nil }

// checkFork runs before each start of the monitor, which would set its mark aside.
func (s *server) checkFork() error {
	if !s.hasUnsettledFork() {
		return nil
	}
	s.endRun(errForked)
	return errForked
}

// killForked ends the daemons of the second cluster, which have nothing worth saving.
func (s *server) killForked() (err error) {
	s.childMu.Lock()
	children := slices.Concat(s.children["osd"], s.children["mds"])
	s.childMu.Unlock()
	for _, c := range children {
		err = errors.Join(err, c.Signal(syscall.SIGKILL))
	}
	return errors.Join(err, s.stop("osd"), s.stop("mds"), s.stop("mon"))
}

// settleFork marks the OSDs that have booted in the second cluster. No daemon runs meanwhile.
func (s *server) settleFork(ctx context.Context) error {
	if err := s.unlockStore(ctx, filepath.Dir(s.monStore())); err != nil { // the monitor's start mends or reports that
		s.env.Log.Warn().Err(err).Msg("cannot tell whether this server has run a second cluster")
	}
	mark := s.forkMark()
	if mark == nil {
		return nil
	}
	for _, d := range s.state.Disks {
		if !slices.Contains(mark.OSDs, int32(d.OSD)) {
			continue
		}
		if err := s.markForked(ctx, s.state.dataDir(d, d.OSD)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w; mark %s: %w", errForked, osdName(d.OSD), err)
		}
	}
	// The mark stays if the monitor has been moved, and must not hit the stores that replace these.
	mark.OSDs = nil
	if err := mark.Save(s.monStore()); err != nil {
		return fmt.Errorf("%w; update the mark of its monitor: %w", errForked, err)
	}
	s.forkSettled.Store(true)
	return nil
}

// markForked keeps the OSD in dir from starting, and a restore of the monitors from continuing its maps.
func (s *server) markForked(ctx context.Context, dir string) error {
	if err := s.unlockStore(ctx, dir); err != nil {
		return err
	}
	if err := datadir.MarkForked(dir); err != nil {
		return err
	}
	maps := filepath.Join(dir, mapfile.Name)
	return os.Rename(maps, maps+forkedMapsSuffix)
}

// unlockStore makes the files of an encrypted daemon readable, which after a boot only its start does.
func (s *server) unlockStore(ctx context.Context, dir string) error {
	if !encryption.HasKey(dir) {
		return nil
	}
	release, err := encryption.UnlockStore(ctx, dir, func() (secret.Source, error) { return encryption.SourceOf(s.env.Conf) })
	if err != nil {
		return err
	}
	return release()
}

// watchFork ends the run as soon as the monitor has marked its store. The monitor waits for that.
func (s *server) watchFork(ctx context.Context, endRun context.CancelCauseFunc) {
	for sleep(ctx, followEvery) {
		if s.hasUnsettledFork() {
			endRun(errForked)
		}
	}
}

// lacksVerdict reports whether this server's monitor takes itself for the only voter, although the host
// has seen a later cluster. Until it is exposed, nobody knows which OSDs have run in a second cluster.
func (s *server) lacksVerdict(seen clustermap.Growth) bool {
	var voters wire.MonVoters
	if !s.state.Monitor || raftstore.ReadVoters(s.monStore(), &voters) != nil { // it writes that before it serves
		return false
	}
	if !voters.Sole || voters.Index >= seen.Index {
		return false
	}
	mark, err := raftstore.ReadStaleMark(s.monStore())
	return err != nil || mark == nil || mark.Served && !s.forkSettled.Load()
}

// confirmRemoval fails if m would stop this server's monitor, and may be the map of a second quorum. That
// monitor may be the one that the real quorum needs.
func (s *server) confirmRemoval(ctx context.Context, m *clustermap.MonMap) error {
	if _, listed := m.ByName(s.state.Name); listed || !s.state.Monitor {
		return nil
	}
	self := msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0), Cluster: s.env.Conf.Cluster}
	return monserver.ConfirmRemoval(ctx, monserver.Inquiry{Net: s.env.Net, Self: self, Name: s.state.Name, Dir: s.monStore(), Mons: m.Mons, Log: s.env.Log})
}

// awaitVerdict is false if ctx ended first.
func (s *server) awaitVerdict(ctx context.Context) bool {
	for said := false; s.lacksVerdict(s.env.Monitors().Growth()); said = true {
		if !said {
			s.env.Log.Warn().Msg("this server's monitor is from an old image: no OSD starts until another monitor has reached it")
		}
		if !sleep(ctx, followEvery) {
			return false
		}
	}
	return true
}
