package differ

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// File is all that programs can learn about one name.
type File struct {
	Portable
	Ino                 uint64
	Atime, Mtime, Ctime int64 // Atime of regular files only: a snapshot reads the others
	Allocated           int64 // st_blocks, in bytes
}

// Portable is what the same calls produce on every file system.
type Portable struct {
	Mode, UID, GID  uint32
	Nlink, Rdev     uint64
	Size, DataBytes int64
	FirstName       string // the same for all hard links
	Contents        string // a digest, or the target of a symlink
	Xattrs          string
}

// Snapshot reads the tree below root. The keys are relative paths.
func Snapshot(root string) (map[string]File, error) {
	files, firstNames := map[string]File{}, map[uint64]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := readFile(filepath.Join(root, name))
		if err != nil {
			return fmt.Errorf("snapshot of %s: %s: %w", root, name, err)
		}
		if _, twice := files[name]; twice {
			return fmt.Errorf("snapshot of %s: %s is listed twice", root, name)
		}
		if firstNames[f.Ino] == "" {
			firstNames[f.Ino] = name
		}
		f.FirstName = firstNames[f.Ino]
		files[name] = f
		return nil
	})
	return files, err
}

func readFile(path string) (f File, err error) {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return f, err
	}
	f = File{Ino: st.Ino, Mtime: st.Mtim.Nano(), Ctime: st.Ctim.Nano(), Allocated: st.Blocks * 512,
		Portable: Portable{Mode: st.Mode, UID: st.Uid, GID: st.Gid, Nlink: uint64(st.Nlink), Rdev: st.Rdev, Size: st.Size}}
	if f.Xattrs, err = readXattrs(path); err != nil {
		return f, err
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		f.Size = 0
	case unix.S_IFLNK:
		f.Contents, err = os.Readlink(path)
	case unix.S_IFREG:
		f.Atime = st.Atim.Nano()
		f.Contents, f.DataBytes, err = readContents(path, unix.O_NOATIME)
	}
	return f, err
}
