package raftstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

const (
	keptSnapshots = 2

	stateName   = "state.bin"
	metaName    = "meta.json" // has the index and the voters
	metaSumName = "meta.crc"
)

// snapshots adds metaSumName to Raft's snapshots.
type snapshots struct {
	*raft.FileSnapshotStore
	dir      string
	onDamage func(error)
}

// Create implements raft.SnapshotStore.
func (s snapshots) Create(version raft.SnapshotVersion, index, term uint64, voters raft.Configuration,
	votersIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, voters, votersIndex, transport)
	if err != nil {
		return nil, err
	}
	return sealingSink{sink, filepath.Join(s.dir, sink.ID())}, nil
}

// Open implements raft.SnapshotStore.
func (s snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	path := filepath.Join(s.dir, id)
	if _, err := checkSnapshot(path); err != nil {
		err = classify(path, err)
		if errors.Is(err, ErrDamaged) && !errors.Is(err, fs.ErrNotExist) { // newer ones may have replaced it
			s.onDamage(err)
		}
		return nil, nil, err
	}
	return s.FileSnapshotStore.Open(id)
}

type sealingSink struct {
	raft.SnapshotSink
	path string
}

// Close implements raft.SnapshotSink.
func (s sealingSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	if err := sealSnapshot(s.path); !errors.Is(err, fs.ErrNotExist) { // Raft keeps only the newest
		return err
	}
	return nil
}

func sealSnapshot(path string) error {
	meta, err := os.ReadFile(filepath.Join(path, metaName))
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(path, metaSumName), sum(meta), 0o600)
}

func checkSnapshot(path string) (sealed bool, _ error) {
	text, err := os.ReadFile(filepath.Join(path, metaName))
	if err != nil {
		return false, err
	}
	stored, err := os.ReadFile(filepath.Join(path, metaSumName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	sealed = err == nil
	if sealed && !bytes.Equal(stored, sum(text)) {
		return false, fmt.Errorf("%s: %w", metaName, errChecksum)
	}
	var meta struct{ CRC []byte }
	if err := json.Unmarshal(text, &meta); err != nil {
		return false, fmt.Errorf("%s: %w", metaName, err)
	}
	state, err := os.ReadFile(filepath.Join(path, stateName))
	if err != nil {
		return false, err
	}
	h := crc64.New(crc64.MakeTable(crc64.ECMA))
	h.Write(state)
	if !bytes.Equal(h.Sum(nil), meta.CRC) {
		return false, fmt.Errorf("%s: %w", stateName, errChecksum)
	}
	return sealed, nil
}

// checkSnapshots fails unless the newest is intact. Raft would fall back to an older one.
func (f *Findings) checkSnapshots(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return classify(dir, err)
	}
	var newestBad uint64
	var newestErr error
	for _, e := range entries {
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err != nil || !e.IsDir() || strings.HasSuffix(e.Name(), ".tmp") {
			continue // no snapshot, or an unfinished one
		}
		path := filepath.Join(dir, e.Name())
		sealed, err := checkSnapshot(path)
		if err == nil {
			f.snapshotIndex = max(f.snapshotIndex, index)
			if !sealed {
				f.plainSnapshots = append(f.plainSnapshots, path)
			}
			continue
		}
		damage := classify(path, err)
		if !errors.Is(damage, ErrDamaged) {
			return damage
		}
		f.badSnapshots = append(f.badSnapshots, path)
		if index > newestBad {
			newestBad = index
			if !errors.Is(err, fs.ErrNotExist) { // a crash may have interrupted its deletion
				f.Flaw = damage
			}
			newestErr = damage
		}
	}
	if newestBad > f.snapshotIndex {
		return newestErr
	}
	return nil
}
