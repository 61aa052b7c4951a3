package notified

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Copy has the names and attributes of a tree. It looks at a name only when an event mentions it. It reads no
// data, since an open file would keep a purge from deleting it.
type Copy struct {
	*Watcher
	root string

	mu     sync.Mutex
	dirs   map[int]string // by watch
	names  map[string]uint64
	inodes map[uint64]attributes
	failed map[string]bool // paths to look at again
	events int
}

type attributes struct {
	mode, uid uint32
	size      int64
	mtime     unix.Timespec
}

func attributesOf(st *unix.Stat_t) attributes {
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return attributes{mode: st.Mode, uid: st.Uid}
	}
	return attributes{st.Mode, st.Uid, st.Size, st.Mtim}
}

// NewCopy begins to follow the tree at root.
func NewCopy(root string) (c *Copy, err error) {
	c = &Copy{root: root, dirs: map[int]string{}, names: map[string]uint64{}, inodes: map[uint64]attributes{},
		failed: map[string]bool{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Watcher, err = NewWatcher(c.handle); err != nil {
		return nil, err
	}
	c.update(root)
	return c, nil
}

func (c *Copy) handle(e Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events++
	path := filepath.Join(c.dirs[e.Watch], e.Name)
	if e.Mask&unix.IN_Q_OVERFLOW != 0 {
		path = c.root
	}
	if e.Mask&(unix.IN_CREATE|unix.IN_MOVED_TO|unix.IN_Q_OVERFLOW) != 0 {
		c.remove(path)
	}
	c.update(path)
}

func (c *Copy) remove(path string) {
	maps.DeleteFunc(c.names, func(name string, _ uint64) bool { return name == path || strings.HasPrefix(name, path+"/") })
}

func (c *Copy) update(path string) {
	if err := c.look(path); err != nil {
		c.remove(path)
		if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR) {
			c.failed[path] = true
		}
	}
}

// look compares the names in a directory too. An event for its attributes is all that the manual promises for
// a removal before its watch is found.
func (c *Copy) look(path string) error {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return err
	}
	if c.names[path] != st.Ino {
		c.remove(path)
	}
	c.names[path] = st.Ino
	c.inodes[st.Ino] = attributesOf(&st)
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return nil
	}
	watch, err := c.Add(path)
	if err != nil {
		return err
	}
	c.dirs[watch] = path
	entries, err := os.ReadDir(path)
	present := map[string]bool{}
	for _, e := range entries {
		child := filepath.Join(path, e.Name())
		present[child] = true
		if c.names[child] == 0 {
			c.update(child)
		}
	}
	for name := range c.names {
		if filepath.Dir(name) == path && !present[name] {
			c.remove(name)
		}
	}
	return err
}

// Events counts those so far.
func (c *Copy) Events() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.events
}

// Compare returns the differences from the same tree as another mount has it at source.
func (c *Copy) Compare(source string) (differences error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for path := range maps.Clone(c.failed) {
		delete(c.failed, path)
		c.update(path)
	}
	left := maps.Clone(c.names)
	err := filepath.WalkDir(source, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		name := c.root + path[len(source):]
		if ino, want := left[name], attributesOf(&st); ino != st.Ino || c.inodes[ino] != want {
			differences = errors.Join(differences, fmt.Errorf("%s is %#x %v, but %#x %v in the copy", path, st.Ino, want, ino, c.inodes[ino]))
		}
		delete(left, name)
		return nil
	})
	for name := range left {
		differences = errors.Join(differences, fmt.Errorf("only the copy has %s", name))
	}
	return errors.Join(err, differences)
}
