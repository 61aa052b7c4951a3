package walk

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

// snapFile is a file in a snapshot, or a directory there that cannot be read.
type snapFile struct {
	row        *wire.Snapshot
	path       string // from the root of the file system, through .snap
	stat       *wire.InodeStat
	unreadable error
}

// matches are the files that a search has found in one directory of a snapshot, and below it.
type matches struct {
	files      map[string]*wire.InodeStat
	dirs       map[string]*matches // only those with matches
	unreadable error
}

// snapSearch finds files in all snapshots. It reads the first snapshot of each directory whole, and of
// each later one only the directories that have changed. A move to another pool changes no directory. So
// with several pools it also reads those with matches again, and match must not depend on a file's pool.
type snapSearch struct {
	*live
	match   func(*wire.InodeStat) bool // called for several at a time
	slots   chan struct{}
	mayMove bool
}

// eachSnapshotFile passes the regular files that match to visit, oldest snapshot first.
func (l *live) eachSnapshotFile(ctx context.Context, prog Progress, match func(*wire.InodeStat) bool, visit func(snapFile)) error {
	type searched struct {
		id    wire.SnapID
		found *matches
	}
	s := &snapSearch{live: l, match: match, slots: make(chan struct{}, readers), mayMove: len(l.dataPools()) > 1}
	previous := map[wire.Ino]searched{}
	for i, row := range l.table.Rows() {
		if row.State != wire.SnapLive {
			continue
		}
		found := s.search(row.ID, previous[row.Root].id, row.Root, previous[row.Root].found)
		if err := cmp.Or(ctx.Err(), l.readFailure()); err != nil {
			return err
		}
		previous[row.Root] = searched{row.ID, found}
		if found != nil {
			found.each(l.snapshotPath(ctx, row), func(f snapFile) {
				f.row = row
				visit(f)
			})
		}
		if prog != nil {
			prog("searching snapshots", i+1, len(l.table.Rows()))
		}
	}
	return nil
}

// snapshotPath returns where a snapshot is now; its row says only where it was taken. If damage hides
// the path of its directory, the result is the one by which the snapshot can still be mounted.
func (l *live) snapshotPath(ctx context.Context, row *wire.Snapshot) string {
	byID := wire.SnapRef{Root: row.Root, ID: row.ID}.Path()
	if l.names == nil {
		names, err := openNamespace(ctx, l.Objects, l.p)
		if err != nil {
			return byID
		}
		l.names = names
	}
	dir, err := l.names.pathOf(ctx, row.Root, 0)
	if err != nil {
		return byID
	}
	return path.Join("/", dir, wire.SnapDirName, row.Name)
}

// readFailure says why an OSD has not answered a read of a snapshot.
func (l *live) readFailure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failure
}

func (m *matches) each(dir string, visit func(snapFile)) {
	if m == nil {
		return
	}
	if m.unreadable != nil {
		visit(snapFile{path: dir, unreadable: m.unreadable})
	}
	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		visit(snapFile{path: dir + "/" + name, stat: m.files[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(m.dirs)) {
		m.dirs[name].each(dir+"/"+name, visit)
	}
}

func hasType(e *wire.SnapEntry, fileType uint32) bool {
	return e.Stat.Attr.Mode&syscall.S_IFMT == fileType
}

// search returns the matches below dir, or nil. If earlier is not 0, before has those of the same
// directory in that snapshot.
func (s *snapSearch) search(id, earlier wire.SnapID, dir wire.Ino, before *matches) *matches {
	m := &matches{files: map[string]*wire.InodeStat{}, dirs: map[string]*matches{}}
	subdirs := map[string]wire.Ino{}
	_, m.unreadable = s.table.ReadDir(wire.SnapRequest{ID: id, Dir: dir}, func(e *wire.SnapEntry) error {
		if hasType(e, syscall.S_IFDIR) {
			subdirs[e.Name] = e.Stat.Ino
		} else if hasType(e, syscall.S_IFREG) && s.match(&e.Stat) {
			stat := e.Stat
			m.files[e.Name] = &stat
		}
		return nil
	})
	before = cmp.Or(before, &matches{})
	var changed map[string]bool
	var were map[string]wire.Ino
	if earlier != 0 && len(subdirs) > 0 && before.unreadable == nil {
		changed, were = s.compare(id, earlier, dir)
	}
	var mu sync.Mutex
	var running sync.WaitGroup
	for name, ino := range subdirs {
		s.maybeAside(&running, func() {
			below := before.dirs[name]
			if were[name] != ino {
				below = s.search(id, 0, ino, nil)
			} else if changed[name] || s.mayMove && below != nil {
				below = s.search(id, earlier, ino, below)
			}
			mu.Lock()
			defer mu.Unlock()
			if below != nil {
				m.dirs[name] = below
			}
		})
	}
	running.Wait()
	if len(m.files)+len(m.dirs) == 0 && m.unreadable == nil {
		return nil
	}
	return m
}

// compare returns the names in dir that differ between two snapshots, and the subdirectories that it
// has in the earlier one. If it cannot tell, it returns none of those, so that all are searched whole.
func (s *snapSearch) compare(id, earlier wire.SnapID, dir wire.Ino) (changed map[string]bool, were map[string]wire.Ino) {
	changed, were = map[string]bool{}, map[string]wire.Ino{}
	_, diffErr := s.table.ReadDir(wire.SnapRequest{ID: id, Dir: dir, Part: wire.SnapChanged, Other: earlier}, func(e *wire.SnapEntry) error {
		changed[e.Name] = true
		return nil
	})
	_, listErr := s.table.ReadDir(wire.SnapRequest{ID: earlier, Dir: dir}, func(e *wire.SnapEntry) error {
		if hasType(e, syscall.S_IFDIR) {
			were[e.Name] = e.Stat.Ino
		}
		return nil
	})
	if diffErr != nil || listErr != nil {
		return nil, nil
	}
	return changed, were
}

// maybeAside runs fn on another goroutine if a slot is free.
func (s *snapSearch) maybeAside(running *sync.WaitGroup, fn func()) {
	select {
	case s.slots <- struct{}{}:
		running.Go(func() {
			defer func() { <-s.slots }()
			fn()
		})
	default:
		fn()
	}
}
