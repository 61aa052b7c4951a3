// Package checkstate stores what a run of fsck has read, so that the next run need not read it again.
//
// The state is one file that only grows. It holds pages of metadata objects, each under the version that
// the object had, and the ids of the snapshots that were found sound. It holds no finding, no listing and
// no journal entry. So nothing in it can become wrong when the file system changes: an object that has
// changed is listed with another version. docs/internals/damage.md says what each failure does to it.
package checkstate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// FileName is the name of the state in its directory.
const FileName = "fsck.state"

// Origin names the history of a cluster in which the versions of objects are unique.
type Origin struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Cluster    wire.UUID
	Epoch      wire.Epoch // of the OSDMap
	Leadership uint64     // that has made the epoch; 0: unknown
	LastLoss   wire.Epoch // in which a PG was last given up or revived
}

type soundSnapshot struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       wire.SnapID
}

// Cluster is the cluster that is being checked.
type Cluster interface {
	// Origin describes the present.
	Origin() Origin
	// Continues reports whether the present has come from an earlier origin, with no loss of objects.
	Continues(earlier Origin) bool
}

// State is an open state. Goroutines may share it.
type State struct {
	cluster   Cluster
	log       *log
	discarded bool
	sound     map[wire.SnapID]bool // as Open has found them

	mu     sync.Mutex // guards origin and the end of the log
	origin Origin     // the last one in the log
}

// Open creates the directory and the state if they do not exist. It locks the state until Close.
func Open(dir string, cluster Cluster) (*State, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, FileName)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600) // it has names and small files
	if err != nil {
		return nil, err
	}
	s := &State{cluster: cluster, log: &log{file: file}, sound: map[wire.SnapID]bool{}}
	if err := s.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return s, nil
}

func (s *State) load() error {
	if err := s.log.claim(); err != nil {
		return err
	}
	if err := s.log.recover(s.take); err != nil {
		return err
	}
	switch {
	case s.origin == Origin{}:
		return nil
	case s.origin.Cluster != s.cluster.Origin().Cluster:
		return fmt.Errorf("the state is that of the cluster %v", s.origin.Cluster)
	case s.cluster.Continues(s.origin):
		return nil
	}
	s.discarded = true
	s.origin = Origin{}
	clear(s.sound)
	return s.log.cut(firstRecord)
}

func (s *State) take(r record) error {
	switch r.kind {
	case kindOrigin:
		return wire.Unmarshal(r.body, &s.origin)
	case kindSnapshot:
		var sound soundSnapshot
		if err := wire.Unmarshal(r.body, &sound); err != nil {
			return err
		}
		s.sound[sound.ID] = true
	}
	return nil
}

// Discarded reports whether Open has emptied the state, because the cluster does not continue its history.
func (s *State) Discarded() bool { return s.discarded }

// add appends a record, and returns its place. The last origin is thus never older than any record.
func (s *State) add(kind byte, body []byte) (Place, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := s.cluster.Origin(); now != s.origin {
		if s.origin != (Origin{}) && !s.cluster.Continues(s.origin) {
			return 0, errors.New("a PG was given up or revived during the check: run the check again")
		}
		if _, err := s.log.append(kindOrigin, encode(&now)); err != nil {
			return 0, err
		}
		s.origin = now
	}
	return s.log.append(kind, body)
}

func encode(value any) []byte {
	b, err := wire.Append(nil, value)
	must.Holdf(err == nil, "encode %T: %v", value, err)
	return b
}

// MarkSound records that a snapshot, which never changes, has no damage.
func (s *State) MarkSound(id wire.SnapID) error {
	_, err := s.add(kindSnapshot, encode(&soundSnapshot{ID: id}))
	return err
}

// WasSound reports whether an earlier run has marked the snapshot.
func (s *State) WasSound(id wire.SnapID) bool { return s.sound[id] }

// Remove deletes the state of a check that is complete. Close must follow.
func (s *State) Remove() error { return os.Remove(s.log.file.Name()) }

// Close releases the lock.
func (s *State) Close() error { return s.log.file.Close() }
