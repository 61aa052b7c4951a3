package store

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	cacheBytes   = 256 << 20
	windowBytes  = 64 << 20 // of one directory: about a million names
	nameOverhead = 32       // bytes that a name costs besides its own
	minCached    = 256      // entries; a smaller directory is read for each page
)

// window is the sorted names of a directory, from a name on. Those of subdirectories end in a slash,
// which gives S3's order. It never changes once it is cached.
type window struct {
	from  string
	names []string
	whole bool // no name follows the last
	bytes int
}

// seek returns the first name that is not before start, or "". It reports whether the window knows.
func (w *window) seek(start string) (name string, known bool) {
	if w == nil || start < w.from {
		return "", false
	}
	i, _ := slices.BinarySearch(w.names, start)
	if i == len(w.names) {
		return "", w.whole
	}
	return w.names[i], true
}

// trim sorts the names, and drops the last until the others fit.
func (w *window) trim(limit int) {
	slices.Sort(w.names)
	for w.bytes > limit && len(w.names) > 1 {
		last := len(w.names) - 1
		w.bytes -= len(w.names[last]) + nameOverhead
		w.names[last] = ""
		w.names, w.whole = w.names[:last], false
	}
}

// dirVersion changes with the entries of a directory.
type dirVersion struct {
	ino          wire.Ino
	change, size uint64
	mtime, ctime wire.Time
}

func versionOf(d client.Description) dirVersion {
	return dirVersion{d.Ino, d.Change, d.Size, d.Mtime, d.Ctime}
}

type cachedWindow struct {
	*window
	version dirVersion
	current uint64 // the clock at a time when the directory still had that version, or before
	used    uint64
	own     *ledger
	life    uint64 // of the client, when the directory was read
}

// sortedDirs caches the windows of large directories, which ranks list in the order of a hash.
type sortedDirs struct {
	windowLimit int
	clock       atomic.Uint64 // rises when a listing begins
	read        atomic.Uint64
	reading     [8]sync.Mutex // by inode number: one request reads a directory, and others wait for it

	mu     sync.Mutex // guards the fields below
	cached map[wire.Ino]cachedWindow
	bytes  int
}

func newSortedDirs() *sortedDirs {
	return &sortedDirs{windowLimit: windowBytes, cached: map[wire.Ino]cachedWindow{}}
}

// window returns one that knows start, and has every such name that has existed ever since the clock
// showed since. So the later pages of a listing do not read a directory again because it has changed.
func (s *sortedDirs) window(c *vfs.Call, dir wire.Ino, start string, since uint64, hidden func(name string)) (*window, error) {
	cached, known := s.get(dir, start)
	if known && cached.current >= since && !client.InSnapshot(dir) { // numbers in snapshots are reused
		return cached.window, nil
	}
	now := s.clock.Load()
	d, err := c.Client.Describe(c.K, dir)
	if err != nil {
		return nil, err
	}
	if d.Size < minCached {
		return s.readWindow(c, dir, start, hidden)
	}
	reading := &s.reading[uint64(dir)%uint64(len(s.reading))]
	reading.Lock()
	defer reading.Unlock()
	cached, known = s.get(dir, start)
	if known && cached.version != versionOf(d) {
		if known, err = cached.catchUp(c, dir); err != nil {
			return nil, err
		}
	}
	if !known || cached.bytes > 2*s.windowLimit {
		cached = cachedWindow{version: versionOf(d), own: &ledger{}, life: c.Client.Life()}
		if cached.window, err = s.readWindow(c, dir, start, hidden); err != nil {
			return nil, err
		}
	}
	cached.current, cached.used = now, now
	s.put(dir, cached)
	return cached.window, nil
}

func (s *sortedDirs) readWindow(c *vfs.Call, dir wire.Ino, start string, hidden func(name string)) (*window, error) {
	w := &window{from: start, whole: true}
	var end string // once names were dropped, the last that stayed
	err := c.EachEntry(dir, func(e client.DirEntry) {
		s.read.Add(1)
		name, fileType := e.Name, e.Mode&syscall.S_IFMT
		if fileType == syscall.S_IFDIR {
			name += "/"
		}
		switch {
		case strings.HasPrefix(name, TempPrefix):
			hidden(e.Name)
		case fileType != syscall.S_IFREG && fileType != syscall.S_IFDIR && fileType != syscall.S_IFLNK:
		case name >= start && (w.whole || name < end):
			w.names = append(w.names, name)
			w.bytes += len(name) + nameOverhead
		}
		if w.bytes > 2*s.windowLimit {
			w.trim(s.windowLimit)
			end = w.names[len(w.names)-1]
		}
	})
	w.trim(s.windowLimit)
	return w, err
}

func (s *sortedDirs) get(dir wire.Ino, start string) (_ cachedWindow, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	cached, found := s.cached[dir]
	if !found {
		return cached, false
	}
	cached.used = s.clock.Load()
	s.cached[dir] = cached
	_, known = cached.seek(start)
	return cached, known
}

func (s *sortedDirs) put(dir wire.Ino, w cachedWindow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(dir)
	for s.bytes+w.cost() > cacheBytes && len(s.cached) > 0 {
		var oldest wire.Ino
		for ino, other := range s.cached {
			if oldest == 0 || other.used < s.cached[oldest].used {
				oldest = ino
			}
		}
		s.drop(oldest)
	}
	s.cached[dir] = w
	s.bytes += w.cost()
}

func (s *sortedDirs) drop(dir wire.Ino) {
	if old, found := s.cached[dir]; found {
		s.bytes -= old.cost()
		delete(s.cached, dir)
	}
}

// cost includes a full ledger, which also limits the number of windows.
func (w cachedWindow) cost() int { return w.bytes + maxLedger*(wire.MaxName+nameOverhead) }
