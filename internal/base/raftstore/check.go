package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hashicorp/raft"
	bolterrors "go.etcd.io/bbolt/errors"
)

// ErrDamaged means that a store has lost something. Its monitor must not vote with it again.
var ErrDamaged = errors.New("damaged")

// The buckets of raft-boltdb, and the keys of Raft's values.
const (
	bucketLog    = "logs"
	bucketValues = "conf"

	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
	keyVote     = "LastVoteCand"
)

// classify adds ErrDamaged to an error, unless that says nothing about the content of path.
func classify(path string, err error) error {
	errno, system := errors.AsType[syscall.Errno](err)
	ofContent := []syscall.Errno{syscall.ENOENT, syscall.EIO, syscall.EBADMSG, syscall.EUCLEAN}
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("open %s (is another monitor running there?): %w", path, err)
	case system && !slices.Contains(ofContent, errno), errors.Is(err, bolterrors.ErrDatabaseNotOpen):
		return fmt.Errorf("read %s: %w", path, err)
	}
	return fmt.Errorf("%s is %w: %w", path, ErrDamaged, err)
}

// Findings describes a store that can be opened.
type Findings struct {
	Empty bool // it has neither a log nor a snapshot
	// Flaw is damage to what the newest snapshot supersedes, or to one of the two meta pages of the
	// database. The latter may be a torn write, or may have undone the last one.
	Flaw error

	snapshotIndex  uint64
	lastBadEntry   uint64
	badSnapshots   []string
	plainSnapshots []string    // without a checksum
	plainEntries   []*raft.Log // likewise
}

// Check reads the whole store in dir, which need not exist, and changes nothing.
func Check(dir string) (f Findings, err error) {
	if mark, err := ReadStaleMark(dir); err != nil {
		return f, err
	} else if mark != nil {
		return f, mark.Damage(dir)
	}
	if err := f.checkSnapshots(filepath.Join(dir, snapshotsDir)); err != nil {
		return f, err
	}
	f.Empty = f.snapshotIndex == 0
	path := filepath.Join(dir, dbName)
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		if !f.Empty {
			return f, classify(path, errors.New("it is gone or empty, but there are snapshots"))
		}
		return f, nil
	}
	tree, err := readTree(path)
	if err != nil {
		return f, classify(path, err)
	}
	if tree.heads < 2 {
		f.Flaw = classify(path, errors.New("one of its meta pages is corrupt"))
	}
	s, err := openDB(dir, true)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := checkValues(s, tree.keys); err != nil {
		return f, err
	}
	return f, f.checkLog(s, tree.keys[bucketLog])
}

func checkValues(s *Store, keys map[string][]string) error {
	if buckets := keys[""]; len(buckets) > 0 && !slices.Equal(buckets, []string{bucketValues, bucketLog}) {
		return s.damaged("it has the buckets %.20q", buckets)
	}
	if len(keys[bucketLog]) > 0 && !slices.Contains(keys[bucketValues], keyTerm) {
		return s.damaged("it has a log, but no term")
	}
	for _, key := range keys[bucketValues] {
		if key != keyTerm && key != keyVoteTerm && key != keyVote {
			return s.damaged("it has the unknown value %.20q", key)
		}
		if _, err := s.Get([]byte(key)); err != nil {
			return err
		}
	}
	return nil
}

// checkLog needs every entry after the snapshot. Before it, a snapshot from the leader leaves a gap.
func (f *Findings) checkLog(s *Store, keys []string) error {
	next := f.snapshotIndex + 1
	for _, key := range keys {
		if len(key) != 8 {
			return s.damaged("its log has the key %.20q", key)
		}
		index, entry := binary.BigEndian.Uint64([]byte(key)), new(raft.Log)
		if index == 0 || index > next {
			return s.damaged("log entry %d is in neither the log nor a snapshot", next)
		}
		next = max(next, index+1)
		f.Empty = false
		switch sealed, err := s.readEntry(index, entry); {
		case err != nil && max(index, entry.Index) > f.snapshotIndex:
			return err
		case err != nil:
			f.Flaw = err
			f.lastBadEntry = index
		case !sealed:
			f.plainEntries = append(f.plainEntries, entry)
		}
	}
	return nil
}
