package store

import (
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// maxLedger bounds a ledger. After more changes, the directory is read again.
const maxLedger = 256

// ledger has a name for each change that this gateway has made to a directory since its cached version.
// Every change raises the directory's change counter by at least one. If that has risen by just the
// length of the ledger, nobody else has changed anything, and only those names need a lookup.
type ledger struct {
	mu    sync.Mutex
	names []string
}

func (l *ledger) add(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.names) < maxLedger {
		l.names = append(l.names, strings.Clone(name))
	}
}

func (l *ledger) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	names := l.names
	l.names = nil
	return names
}

// ledgerOf returns nil unless the directory is cached.
func (s *sortedDirs) ledgerOf(dir wire.Ino) *ledger {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cached[dir].own
}

// change runs op, which adds, replaces or removes a name of dir if it succeeds.
func (s *sortedDirs) change(dir wire.Ino, name string, op func() error) error {
	own := s.ledgerOf(dir) // first, since the version of a later ledger may include the change
	err := op()
	if err == nil && own != nil {
		own.add(name)
	}
	return err
}

// catchUp applies the ledger, and reports whether that has made w current.
func (w *cachedWindow) catchUp(c *vfs.Call, dir wire.Ino) (bool, error) {
	changed := w.own.take()
	if len(changed) == 0 {
		return false, nil
	}
	d, err := c.Client.Describe(c.K, dir)
	if err != nil || d.Change != w.version.change+uint64(len(changed)) || c.Client.Life() != w.life {
		return false, err
	}
	next := *w.window
	next.names = slices.Clone(next.names)
	for _, name := range changed {
		if strings.HasPrefix(name, TempPrefix) {
			continue
		}
		n, err := c.Lookup(vfs.Place{Dir: vfs.NewRoot(dir), Name: name})
		if err != nil {
			return false, err
		}
		next.set(name, n != nil && !n.IsDir())
		next.set(name+"/", n != nil && n.IsDir())
	}
	w.window, w.version = &next, versionOf(d)
	return true, nil
}

// set adds or removes a name, if it is in the range of the window.
func (w *window) set(name string, exists bool) {
	if _, known := w.seek(name); !known {
		return
	}
	switch i, found := slices.BinarySearch(w.names, name); {
	case exists && !found:
		w.names = slices.Insert(w.names, i, name)
		w.bytes += len(name) + nameOverhead
	case found && !exists:
		w.names = slices.Delete(w.names, i, i+1)
		w.bytes -= len(name) + nameOverhead
	}
}
