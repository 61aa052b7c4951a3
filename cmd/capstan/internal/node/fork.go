package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
)

// A server that returns from an early image may run a cluster of its own before the others expose its
// monitor. Its daemons then have maps of another history, and its OSDs have logs whose versions the real
// cluster has given to other writes. So the server starts anew, and keeps those OSDs from starting.

// forkedFile is in an OSD's store, so it ends when that is replaced.
const forkedFile = "store/forked"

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

// checkFork runs before each start of the monitor, which would set its mark aside.
func (s *server) checkFork() error {
	if s.forkSettled.Load() || s.forkMark() == nil {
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
func (s *server) settleFork() error {
	mark := s.forkMark()
	if mark == nil {
		return nil
	}
	for _, d := range s.state.Disks {
		if !slices.Contains(mark.OSDs, int32(d.OSD)) {
			continue
		}
		err := atomicfile.Write(filepath.Join(s.state.dataDir(d, d.OSD), forkedFile), nil, 0o600)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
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

// checkForked fails for an OSD that settleFork has marked.
func (s *server) checkForked(d *disk) error {
	s.stateMu.Lock()
	dir := s.state.dataDir(d, d.OSD)
	s.stateMu.Unlock()
	if _, err := os.Stat(filepath.Join(dir, forkedFile)); err != nil { // the OSD reports a disk that fails
		return nil
	}
	return fmt.Errorf("%s/store: it has run in a second cluster, from an old image of its server, and the writes made there are dropped; "+
		"keep this store until `capstan health` says that it can be replaced", dir)
}
