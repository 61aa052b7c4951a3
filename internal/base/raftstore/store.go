// Package raftstore keeps a monitor's Raft log, term, vote and snapshots, with checksums.
//
//	DIR/raft.db      the log and the values; each has a CRC where older releases ignore it
//	DIR/snapshots/   Raft sums the state of a snapshot, and meta.crc its meta.json
//	DIR/damaged/     the report of the last damage, and the store that had it
//
// Open reads all of it first (check.go), and adds the checksums that an older release has left out.
package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	// MemberFile holds the identity under which the store has voted.
	MemberFile = "member"

	dbName       = "raft.db"
	snapshotsDir = "snapshots"

	// sumMark precedes each CRC, and has its version.
	sumMark  = "\x00cs1"
	sumBytes = len(sumMark) + crc32.Size
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("bad checksum")
)

func sum(parts ...[]byte) []byte {
	crc := uint32(0)
	for _, part := range parts {
		crc = crc32.Update(crc, castagnoli, part)
	}
	return binary.LittleEndian.AppendUint32([]byte(sumMark), crc)
}

// Store is a raft.LogStore and a raft.StableStore.
type Store struct {
	*raftboltdb.BoltStore
	Snapshots raft.SnapshotStore

	path     string
	onDamage func(error)
}

func openDB(dir string, readOnly bool) (*Store, error) {
	path := filepath.Join(dir, dbName)
	db, err := raftboltdb.New(raftboltdb.Options{Path: path,
		BoltOptions: &bbolt.Options{Timeout: 2 * time.Second, NoFreelistSync: true, ReadOnly: readOnly}})
	if err != nil {
		return nil, classify(path, err)
	}
	return &Store{BoltStore: db, path: path, onDamage: func(error) {}}, nil
}

// Open opens or creates the store in dir. It fails with ErrDamaged as Check does, and removes and
// reports the flaws. onDamage gets the damage that later reads find.
func Open(dir string, log hclog.Logger, onDamage func(error)) (*Store, error) {
	found, err := Check(dir)
	if err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, log)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", dir, err)
	}
	s, err := openDB(dir, false)
	if err != nil {
		return nil, err
	}
	s.onDamage = onDamage
	s.Snapshots = snapshots{files, filepath.Join(dir, snapshotsDir), onDamage}
	if err := s.tidy(dir, found); err != nil {
		return nil, errors.Join(fmt.Errorf("update %s: %w", dir, err), s.Close())
	}
	return s, nil
}

// tidy adds missing checksums, and deletes the damaged parts that the newest snapshot supersedes.
func (s *Store) tidy(dir string, found Findings) error {
	if found.Flaw != nil {
		if err := writeReport(dir, found.Flaw); err != nil {
			return err
		}
	}
	for entries := range slices.Chunk(found.plainEntries, 1024) {
		if err := s.StoreLogs(entries); err != nil {
			return err
		}
	}
	for _, path := range found.plainSnapshots {
		if err := sealSnapshot(path); err != nil {
			return err
		}
	}
	for _, path := range found.badSnapshots {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	if found.lastBadEntry == 0 {
		return nil
	}
	return s.DeleteRange(0, found.lastBadEntry)
}

func (s *Store) damaged(format string, a ...any) error {
	err := classify(s.path, fmt.Errorf(format, a...))
	if errors.Is(err, ErrDamaged) {
		s.onDamage(err)
	}
	return err
}

func entrySum(l *raft.Log) []byte {
	var head []byte
	for _, n := range []uint64{l.Index, l.Term, uint64(l.Type), uint64(l.AppendedAt.UnixMicro())} {
		head = binary.LittleEndian.AppendUint64(head, n)
	}
	return sum(head, l.Data)
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		sealed[i] = new(*l)
		sealed[i].Extensions = entrySum(l)
	}
	return s.BoltStore.StoreLogs(sealed)
}

// GetLog implements raft.LogStore. The checksum stays on this monitor.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	sealed, err := s.readEntry(index, l)
	if err == nil && !sealed {
		return s.damaged("log entry %d has lost its checksum", index)
	}
	return err
}

func (s *Store) readEntry(index uint64, l *raft.Log) (sealed bool, _ error) {
	*l = raft.Log{}
	err := s.BoltStore.GetLog(index, l)
	sealed = len(l.Extensions) > 0
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return false, err
	case err != nil:
		return false, s.damaged("log entry %d: %w", index, err)
	case l.Index != index, l.Term == 0, sealed && !bytes.Equal(l.Extensions, entrySum(l)):
		return false, s.damaged("log entry %d: %w", index, errChecksum)
	}
	l.Extensions = nil
	return sealed, nil
}

// Set implements raft.StableStore. An older release reads only the first 8 bytes of a number. It
// takes the vote to be for another candidate, and so does not repeat it in that term.
func (s *Store) Set(key, value []byte) error {
	return s.BoltStore.Set(key, slices.Concat(value, sum(key, value)))
}

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) {
	stored, err := s.BoltStore.Get(key)
	if err != nil {
		return nil, err // unwrapped, since Raft compares its text
	}
	number := string(key) != keyVote
	if number && len(stored) == 8 || !number && !bytes.Contains(stored, []byte{0}) { // of an older release
		return stored, nil
	}
	n := len(stored) - sumBytes
	if n < 0 || number && n != 8 || !bytes.Equal(stored[n:], sum(key, stored[:n])) {
		return nil, s.damaged("%s: %w", key, errChecksum)
	}
	return stored[:n], nil
}

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, n uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, n))
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}
