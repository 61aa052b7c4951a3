package datadir

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

// forkedFile is in an OSD's store, so it ends when that is replaced. An encrypted store must be unlocked.
const forkedFile = "store/forked"

// MarkForked notes that the OSD in dir has run in a second cluster.
func MarkForked(dir string) error {
	return atomicfile.Write(filepath.Join(dir, forkedFile), nil, 0o600)
}

// CheckNotForked fails for an OSD that MarkForked has marked.
func CheckNotForked(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, forkedFile)); err != nil { // the OSD reports a disk that fails
		return nil
	}
	return fmt.Errorf("%s/store: it has run in a second cluster, from an old image of its server, and the writes made there are dropped; "+
		"keep this store until `capstan health` says that it can be replaced", dir)
}
