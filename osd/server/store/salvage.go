package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/journal"
)

// A salvage opens a damaged store for what is still sound. It copies the readable records into a new
// database, applies the log as far as that is intact, and marks each PG that may have lost something
// (losses.go). The store keeps its identity, and with it its shards.
//
// Until the new database takes the name of the old one, the salvage has written only to blocks that no
// readable record leads to. So after a crash it finds the same damage and starts over. The marks are
// in the new database. An intact log goes on at its end, so that Logged keeps its meaning. Otherwise the
// new log begins at a position that no frame of the old one has. A damaged log file is replaced last;
// a crash before that makes the next start salvage again, and mark all PGs.
// It needs no other daemon, so a partition does not concern it.

// salvagedName is the new database until it is complete.
const salvagedName = metaName + ".new"

// isDamage reports whether err says that the disk has lost something.
func isDamage(err error) bool { return errors.Is(err, ErrCorrupt) || errors.Is(err, syscall.EIO) }

// salvage makes a store fit to open, which has failed with cause.
func salvage(dir string, o Options, cause error) (err error) {
	old, err := os.Open(filepath.Join(dir, metaName))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	if err := unix.Flock(int(old.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("%w: lock %s: %w", ErrBusy, metaName, err)
	}
	// Earlier attempts have left large units of the page cache, which fail as a whole.
	if err := errors.Join(unix.Fadvise(int(old.Fd()), 0, 0, unix.FADV_DONTNEED), readByPage(old)); err != nil {
		return err
	}
	fresh := filepath.Join(dir, salvagedName)
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	s := newStore(dir, o)
	lost, err := s.salvageInto(fresh, old)
	if err = errors.Join(err, s.closeFiles()); err != nil {
		return errors.Join(err, os.RemoveAll(fresh))
	}
	if err := repairlog.Add(dir, fmt.Sprintf("%s; the rest was salvaged, and %v", causeOf(cause), lost)); err != nil {
		return err
	}
	kept := filepath.Join(dir, repairlog.KeptName)
	if err := os.RemoveAll(kept); err != nil {
		return err
	}
	if err := os.Link(old.Name(), kept); err != nil {
		return err
	}
	if err := o.FS.Rename(salvagedName, metaName); err != nil {
		return err
	}
	if err := o.FS.SyncDir(); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(dir, suspectName)); err != nil || !lost.logFile && !lost.logStart {
		return err
	}
	return replaceLog(o, s.uuid)
}

// salvageInto builds the new database at path.
func (s *Store) salvageInto(path string, old *os.File) (*losses, error) {
	sp, err := s.openDirectory()
	if err != nil {
		return nil, err
	}
	if err := s.openData(sp); err != nil {
		return nil, err
	}
	db, err := openBolt(path)
	if err != nil {
		return nil, err
	}
	s.meta = db
	s.alloc.db = db
	lost, err := copyRecords(old, db, s.alloc.total)
	if err != nil {
		return nil, err
	}
	if err := s.load(true); err != nil {
		return nil, err
	}
	start, err := s.replayIntact(lost)
	if err != nil {
		return nil, err
	}
	if err := lost.mark(s); err != nil {
		return nil, err
	}
	if lost.logFile || lost.logStart {
		if start.Pos, err = s.unusedPosition(); err != nil {
			return nil, err
		}
	}
	if _, _, err := s.beginIncarnation(start); err != nil {
		return nil, err
	}
	// A record of the log that could not be applied may have taken blocks. Open counts them anew.
	return lost, db.update(&batch{drop: []prefix{{bucket: bktSummary}}})
}

// replayIntact applies the log up to the first damage. It returns the end of a log that has none.
func (s *Store) replayIntact(lost *losses) (journal.Mark, error) {
	if lost.logStart {
		return journal.Mark{}, nil
	}
	var end journal.End
	err := s.openLog()
	if err == nil {
		end, err = s.readLog(func(_ journal.Pos, pl *plan, err error) error {
			if err != nil {
				return err
			}
			if err := lost.beforeReplay(s, pl); err != nil {
				return err
			}
			return s.replay(pl)
		})
	}
	if isDamage(err) || errors.Is(err, journal.ErrHole) {
		lost.logFile = true
		return journal.Mark{}, nil
	}
	return end.Mark, err
}

// unusedPosition draws the position at which a new log begins, since that of the old one may be unknown.
func (s *Store) unusedPosition() (journal.Pos, error) {
	var b [8]byte
	_, err := io.ReadFull(s.o.Rand, b[:])
	return journal.Pos(1<<60+binary.BigEndian.Uint64(b[:])>>4) / BlockBytes * BlockBytes, err
}
