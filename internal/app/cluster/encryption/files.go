package encryption

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// exists is false only if the name is known to be absent.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// isBlank reports whether a directory is missing or empty.
func isBlank(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return len(entries) == 0, err
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// overwrite durably fills a file with zeros. ext4 does that in place. An SSD may keep the old content
// where no command can read it.
func overwrite(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	zeros := make([]byte, min(info.Size(), 1<<20))
	for at := int64(0); at < info.Size(); at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), info.Size()-at)], at); err != nil {
			return err
		}
	}
	return f.Sync()
}

func overwritePath(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(overwrite(f), f.Close())
}

// shred overwrites and removes a small tree, which may be missing.
func shred(dir string) error {
	if !exists(dir) {
		return nil
	}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		return overwritePath(path)
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// copyTree durably copies the directories and regular files of from into the empty directory to.
func copyTree(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		source, target := filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name())
		switch {
		case entry.Type().IsRegular():
			err = copyFile(source, target)
		case !entry.IsDir():
			err = &fs.PathError{Op: "copy", Path: source, Err: errors.ErrUnsupported}
		default:
			if err = os.Mkdir(target, 0o700); err == nil {
				err = copyTree(source, target)
			}
		}
		if err != nil {
			return err
		}
	}
	return syncPath(to)
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return errors.Join(err, source.Close())
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close(), source.Close())
}
