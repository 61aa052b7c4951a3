package conf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// lockFile keeps other processes from updating a file until the result is closed. An update
// replaces the file, so a process that has waited must lock the new one.
func lockFile(path string) (*os.File, fs.FileInfo, error) {
	for {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, err
		}
		// NFS locks only files that are open for writing. The update then goes without a lock.
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil && err != syscall.EBADF && err != syscall.ENOLCK {
			return nil, nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
		}
		locked, errLocked := f.Stat()
		now, errNow := os.Stat(path)
		if err = errors.Join(errLocked, errNow); err == nil && os.SameFile(locked, now) {
			return f, now, nil
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, nil, err
		}
	}
}
