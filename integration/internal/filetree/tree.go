// Package filetree holds a directory tree as a value, with all of its data. Tests read one from a
// mount, compare it with another, and impose it on a local directory.
//
// Times are left out, because two file systems never agree on them.
package filetree

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
)

// Tree maps relative paths to entries. Its root is ".".
type Tree map[string]Entry

// Entry is what one name shows.
type Entry struct {
	Mode, UID, GID uint32
	Ino            uint64 // is compared only with others of the same tree
	Nlink          uint64 // 0 for a directory
	Data           Data
	Errno          syscall.Errno // from reading Data, which is then empty
	Target         string        // of a symlink
	Xattrs         map[string]string
	Quota          string // a directory's limit on bytes
}

// IsDir reports whether the entry is a directory.
func (e Entry) IsDir() bool { return e.Mode&syscall.S_IFMT == syscall.S_IFDIR }

// IsFile reports whether the entry is a regular file.
func (e Entry) IsFile() bool { return e.Mode&syscall.S_IFMT == syscall.S_IFREG }

// IsSymlink reports whether the entry is a symbolic link.
func (e Entry) IsSymlink() bool { return e.Mode&syscall.S_IFMT == syscall.S_IFLNK }

func (e Entry) String() string {
	if e.Mode == 0 {
		return "nothing"
	}
	text := fmt.Sprintf("mode %#o, owner %d:%d, ino %#x, %d links", e.Mode, e.UID, e.GID, e.Ino, e.Nlink)
	switch {
	case e.Errno != 0:
		text += ", " + e.Errno.Error()
	case e.IsFile():
		text += fmt.Sprintf(", %d bytes", e.Data.Size())
	case e.IsSymlink():
		text += ", to " + e.Target
	case e.Quota != "":
		text += ", quota " + e.Quota
	}
	if len(e.Xattrs) > 0 {
		text += fmt.Sprintf(", xattrs %q", e.Xattrs)
	}
	return text
}

// Within reports whether name is dir or lies below it.
func Within(name, dir string) bool {
	return dir == "." || name == dir || strings.HasPrefix(name, dir+"/")
}

// Paths returns the sorted paths of the entries that keep accepts. Parents precede their children.
func (t Tree) Paths(keep func(Entry) bool) []string {
	return slices.DeleteFunc(sorted(t), func(name string) bool { return !keep(t[name]) })
}

func sorted(t Tree) []string {
	names := slices.Sorted(maps.Keys(t))
	if i := slices.Index(names, "."); i > 0 {
		names = slices.Insert(slices.Delete(names, i, i+1), 0, ".")
	}
	return names
}

// Names returns the paths of all hard links to name, itself included.
func (t Tree) Names(name string) []string {
	of, exists := t[name]
	return t.Paths(func(e Entry) bool { return exists && e.Ino == of.Ino })
}

// Sub returns the tree below dir, as if there were no hard links from outside.
func (t Tree) Sub(dir string) Tree {
	sub := Tree{}
	for name, e := range t {
		if name == dir {
			sub["."] = e
		} else if Within(name, dir) {
			sub[strings.TrimPrefix(name, dir+"/")] = e
		}
	}
	return sub.recounted()
}

// Without returns the tree as it would be after the removal of dir.
func (t Tree) Without(dir string) Tree {
	rest := maps.Clone(t)
	maps.DeleteFunc(rest, func(name string, _ Entry) bool { return Within(name, dir) })
	return rest.recounted()
}

func (t Tree) recounted() Tree {
	names := map[uint64]uint64{}
	for _, e := range t {
		names[e.Ino]++
	}
	for name, e := range t {
		if !e.IsDir() {
			e.Nlink = names[e.Ino]
			t[name] = e
		}
	}
	return t
}

// QuotaRoot returns the nearest directory above name that has a quota, or "".
func (t Tree) QuotaRoot(name string) string {
	for name != "." {
		name = path.Dir(name)
		if t[name].Quota != "" {
			return name
		}
	}
	return ""
}
