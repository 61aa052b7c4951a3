package oslike

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Step is a random call. Its arguments are shared by all kinds.
type Step struct {
	Kind, Path, Other string
	Mode              fs.FileMode
	Flags, UID, GID   int
	Offset            int64
	Size, Whence      int
	Xattr             string
}

// Files is the file that the steps of one user have opened last.
type Files struct{ Open File }

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomPath(r *rand.Rand) string {
	if r.IntN(60) == 0 {
		return pick(r, "", "/", "a\x00", strings.Repeat("n", 256), strings.Repeat("./", 2048))
	}
	names := make([]string, pick(r, 1, 1, 1, 2, 2, 3))
	for i := range names {
		names[i] = pick(r, "a", "a", "a", "b", "b", "b", "c", "c", "d", "e", ".", "..")
	}
	return pick(r, "", "", "/") + strings.Join(names, pick(r, "/", "/", "//")) + pick(r, "", "", "", "", "", "/")
}

// NewStep draws a step for a user. uid and gids are what chown may be given besides 0 and -1.
func NewStep(r *rand.Rand, uid int, gids ...int) Step {
	s := Step{Path: randomPath(r), Other: randomPath(r),
		Kind: pick(r, "open", "open", "open", "mkdir", "mkdirall", "chmod", "chmod", "remove", "remove", "removeall",
			"rename", "rename", "link", "symlink", "stat", "lstat", "chown", "lchown", "chtimes", "truncate", "readlink",
			"readdir", "readfile", "writefile", "setxattr", "getxattr", "removexattr", "listxattr",
			"read", "readat", "write", "write", "writeat", "seek", "ftruncate", "fstat", "fchmod", "freaddir", "close"),
		Mode: pick[fs.FileMode](r, 0o777, 0o777, 0o755, 0o666, 0o750, 0o700, 0o311, 0o070, 0o644) |
			pick(r, 0, 0, 0, 0, fs.ModeSticky, fs.ModeSetuid, fs.ModeSetgid),
		Flags: pick(r, os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR) | pick(r, 0, os.O_CREATE, os.O_CREATE, os.O_CREATE|os.O_EXCL) |
			pick(r, 0, 0, os.O_APPEND, os.O_TRUNC) | pick(r, 0, 0, 0, syscall.O_NOFOLLOW, syscall.O_NOATIME),
		UID: pick(r, -1, 0, uid), GID: pick(r, slices.Concat(gids, []int{-1, 0})...),
		Offset: pick[int64](r, -7, 0, 0, 3, 100, 5000), Size: pick(r, 0, 1, 50, 6000), Whence: pick(r, 0, 0, 1, 2, 9),
		Xattr: pick(r, "user.a", "user.a", "user.b", "trusted.a", "security.a", ""),
	}
	if s.Flags&os.O_CREATE == 0 && r.IntN(4) == 0 {
		s.Flags |= syscall.O_DIRECTORY
	}
	// os.RemoveAll empties "..", follows "link/", and needs to read the parent.
	if base := path.Base(s.Path); s.Kind == "removeall" && (base == ".." || strings.HasSuffix(s.Path, "/") || os.Geteuid() != 0) {
		s.Kind = "remove"
	}
	return s
}

// Run describes the result of the step.
func (s Step) Run(sys *System, files *Files) string {
	data := bytes.Repeat([]byte(s.Mode.String()), s.Size)[:s.Size]
	switch s.Kind {
	case "open":
		f, err := sys.OpenFile(s.Path, s.Flags, s.Mode)
		if err != nil {
			return outcome(err)
		}
		f, files.Open = files.Open, f
		if f != nil {
			return outcome(f.Close())
		}
		return outcome(nil)
	case "mkdir":
		return outcome(sys.Mkdir(s.Path, s.Mode))
	case "mkdirall":
		return outcome(sys.MkdirAll(s.Path, s.Mode))
	case "chmod":
		return outcome(sys.Chmod(s.Path, s.Mode))
	case "remove":
		return outcome(sys.Remove(s.Path))
	case "removeall":
		return errno(sys.RemoveAll(s.Path))
	case "rename":
		return outcome(sys.Rename(s.Path, s.Other))
	case "link":
		return outcome(sys.Link(s.Path, s.Other))
	case "symlink":
		return outcome(sys.Symlink(s.Path, s.Other))
	case "stat":
		return describe(sys.Stat(s.Path))
	case "lstat":
		return describe(sys.Lstat(s.Path))
	case "chown":
		return outcome(sys.Chown(s.Path, s.UID, s.GID))
	case "lchown":
		return outcome(sys.Lchown(s.Path, s.UID, s.GID))
	case "chtimes":
		return outcome(sys.Chtimes(s.Path, time.Time{}, time.Unix(int64(s.Size), 5)))
	case "truncate":
		return outcome(sys.Truncate(s.Path, s.Offset))
	case "readlink":
		return fmt.Sprint(sys.Readlink(s.Path))
	case "readdir":
		return fmt.Sprint(sys.ReadDir(s.Path))
	case "readfile":
		return checksum(sys.ReadFile(s.Path))
	case "writefile":
		return outcome(sys.WriteFile(s.Path, data, s.Mode))
	case "setxattr":
		return errno(sys.Setxattr(s.Path, s.Xattr, []byte(s.Mode.String()), s.Whence))
	case "getxattr":
		value, err := sys.Getxattr(s.Path, s.Xattr)
		return string(value) + errno(err)
	case "removexattr":
		return errno(sys.Removexattr(s.Path, s.Xattr))
	case "listxattr":
		names, err := sys.Listxattr(s.Path)
		return fmt.Sprint(slices.Sorted(slices.Values(names)), errno(err))
	}
	if files.Open == nil {
		return "no file"
	}
	return s.runOn(files.Open, data)
}

func (s Step) runOn(f File, data []byte) string {
	switch s.Kind {
	case "read":
		n, err := f.Read(data)
		return checksum(data[:n], err)
	case "readat":
		n, err := f.ReadAt(data, s.Offset)
		return checksum(data[:n], nil) + errno(err)
	case "write":
		return fmt.Sprint(f.Write(data))
	case "writeat":
		n, err := f.WriteAt(data, s.Offset)
		return fmt.Sprint(n, err != nil)
	case "seek":
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return fmt.Sprint(f.Seek(0, 0))
		}
		return fmt.Sprint(f.Seek(s.Offset, s.Whence))
	case "ftruncate":
		return outcome(f.Truncate(s.Offset))
	case "fstat":
		return describe(f.Stat())
	case "fchmod":
		return outcome(f.Chmod(s.Mode))
	case "freaddir": // what an open directory shows of later changes is not defined
		_, err := f.ReadDir(-1)
		_, seekErr := f.Seek(0, 0)
		return fmt.Sprint(errors.Is(err, syscall.ENOTDIR), seekErr)
	}
	return outcome(f.Close())
}

func outcome(err error) string { return fmt.Sprintf("%T %v", err, err) }

func errno(err error) string {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	return fmt.Sprint(err)
}

func checksum(data []byte, err error) string {
	return fmt.Sprint(len(data), crc32.ChecksumIEEE(data), outcome(err))
}

func describe(info fs.FileInfo, err error) string {
	if err != nil {
		return outcome(err)
	}
	st := info.Sys().(*syscall.Stat_t)
	text := fmt.Sprintf("%q %v %d:%d links %d", info.Name(), info.Mode(), st.Uid, st.Gid, st.Nlink)
	if !info.IsDir() {
		text += fmt.Sprint(" size ", info.Size())
	}
	if info.ModTime().Year() == 1970 {
		text += fmt.Sprint(" mtime ", info.ModTime().UnixNano())
	}
	return text
}

// Tree describes everything below dir.
func Tree(sys *System, dir string) string {
	entries, err := sys.ReadDir(dir + "/")
	text := outcome(err)
	for _, e := range entries {
		name := dir + "/" + e.Name()
		text += "\n" + dir + " " + describe(e.Info())
		if e.IsDir() {
			text += Tree(sys, name)
		} else if e.Type().IsRegular() {
			text += " " + checksum(sys.ReadFile(name))
		}
	}
	return text
}
