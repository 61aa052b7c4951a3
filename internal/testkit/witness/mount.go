package witness

import (
	"bytes"
	"errors"
	"io/fs"
)

// Mount makes calls on one client. Paths start at the root of the file system.
type Mount interface {
	Mkdir(name string) error
	Rename(from, to string) error
	Setxattr(name, key string, value []byte) error
	Open(name string, flags int) (File, error)
	ReadFile(name string) ([]byte, error)
	Stat(name string) (Attr, error)
	Sync() error
}

// File is an open file of a Mount.
type File interface {
	Pwrite(data []byte, off int) error
	Fsync() error
	Flock(wait bool) error
	Close() error
}

// Attr is what the rules need of a stat.
type Attr struct {
	Size    int
	MtimeNs int64
}

// contentOf returns nothing for a missing file.
func contentOf(m Mount, name string) ([]byte, error) {
	data, err := m.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// RollJournal pushes all else out of the journal of a directory's rank, if mds_recovery_budget is 1 s.
func RollJournal(m Mount, dir string) error {
	const journalBytes, valueBytes = 5 << 20, 60_000
	for i := range journalBytes / valueBytes {
		if err := m.Setxattr(dir, "user.filler", bytes.Repeat([]byte{byte(i)}, valueBytes)); err != nil {
			return err
		}
	}
	return m.Sync()
}
