package raftstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/spare"
)

const (
	// asideDir is within the store's directory, which may be the only encrypted one.
	asideDir   = "damaged"
	reportName = "report.txt"
)

// SetAside empties the store in dir. It keeps the files, in place of those of an earlier damage.
// The database goes first, so Check finds an interrupted attempt damaged or empty.
func SetAside(dir string, damage error) error {
	if err := writeReport(dir, damage); err != nil {
		return err
	}
	for _, name := range []string{dbName, snapshotsDir, spare.PathOf(MemberFile), MemberFile, VotersFile, OfficesFile, LineageFile, staleFile} {
		from, to := filepath.Join(dir, name), filepath.Join(dir, asideDir, name)
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.RemoveAll(to); err != nil {
			return err
		}
		if err := os.Rename(from, to); err != nil {
			return err
		}
		if err := syncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func writeReport(dir string, damage error) error {
	if err := os.MkdirAll(filepath.Join(dir, asideDir), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, asideDir, reportName), []byte(damage.Error()), 0o600)
}

// Report describes the last damage of the store in dir, or is empty.
func Report(dir string) (string, error) {
	text, err := os.ReadFile(filepath.Join(dir, asideDir, reportName))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// ForgetDamage deletes the report and the files that were set aside.
func ForgetDamage(dir string) error { return os.RemoveAll(filepath.Join(dir, asideDir)) }
