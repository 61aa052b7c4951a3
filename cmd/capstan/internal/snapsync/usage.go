package snapsync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/wire"
)

// ListInDetail is List with the taker of each snapshot, what it keeps, and its clones.
func ListInDetail(dir string) ([]Snapshot, error) {
	list, err := List(dir, "")
	if err != nil || len(list) == 0 {
		return list, err
	}
	summaries, err := summarize(filepath.Join(dir, wire.SnapDirName), list[len(list)-1].ID)
	for i := 0; i < len(list) && err == nil; i++ {
		s := &list[i]
		s.Taker, s.SnapDetails = summaries[s.ID].Terms, summaries[s.ID].Details
		if s.SnapDetails == nil { // version 0.3.0 measures one at a time
			s.SnapDetails = &wire.SnapDetails{}
			err = ignoreDeleted(Xattr(s.Path, wire.SnapKeptXattr, "%d", &s.KeptBytes))
		}
	}
	return list, err
}

func ignoreDeleted(err error) error {
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) {
		return nil
	}
	return err
}

// summarize returns what the mount says of the snapshots up to an id, which is nothing before 0.4.0.
func summarize(snapDir string, last uint64) (map[uint64]wire.SnapSummary, error) {
	all, text := map[uint64]wire.SnapSummary{}, make([]byte, wire.MaxXattrValue)
	for after := uint64(0); after < last; {
		var page []wire.SnapSummary
		n, err := unix.Getxattr(snapDir, fmt.Sprint(wire.SnapDetailsXattr, after), text)
		if err == nil {
			err = json.Unmarshal(text[:n], &page)
		}
		if err != nil && !errors.Is(err, unix.ENODATA) {
			return nil, fmt.Errorf("measure %q: %w", snapDir, err)
		}
		if len(page) == 0 {
			break
		}
		for _, s := range page {
			after = uint64(s.ID)
			all[after] = s
		}
	}
	return all, nil
}

// measureJobs is how many directories are searched at a time.
const measureJobs = 16

// Measure returns one snapshot in detail, or those of a directory and of the directories below it, down to
// a depth. It goes on after a failure.
func Measure(ctx context.Context, path string, depth uint64) ([]Snapshot, error) {
	if at, err := locate(path); err == nil {
		at.close()
		if len(at.below) == 0 {
			list, err := ListInDetail(at.path)
			list = slices.DeleteFunc(list, func(s Snapshot) bool { return s.Name != at.name })
			if err == nil && len(list) == 0 {
				err = nofollow.Wrap(path, unix.ENOENT)
			}
			return list, err
		}
	}
	if _, err := SnapDir(path); err != nil {
		return nil, err
	}
	top, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	m := &measurement{found: []Snapshot{}}
	treewalk.Walk(ctx, measureJobs, &measuredDir{m, top, path, depth})
	slices.SortFunc(m.found, func(a, b Snapshot) int {
		return cmp.Or(strings.Compare(filepath.Dir(a.Path), filepath.Dir(b.Path)), cmp.Compare(a.ID, b.ID))
	})
	if m.failures > 0 {
		err = fmt.Errorf("%d directories were left out, the first because of %w", m.failures, m.failure)
	}
	return m.found, errors.Join(err, ctx.Err())
}

type measurement struct {
	mu       sync.Mutex
	found    []Snapshot
	failures int
	failure  error
}

// measuredDir implements treewalk.Dir.
type measuredDir struct {
	*measurement
	node  *nofollow.Node
	path  string
	depth uint64 // that is left
}

func (d *measuredDir) note(path string, list []Snapshot, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.found = append(d.found, list...)
	if ignoreDeleted(err) != nil {
		d.failures++
		d.failure = cmp.Or(d.failure, nofollow.Wrap(path, err))
	}
}

func (d *measuredDir) List() []treewalk.Entry {
	if d.depth == 0 || d.node.Nlink == 2 { // it has no subdirectory
		return nil
	}
	entries, err := d.node.List()
	d.note(d.path, nil, err)
	return entries
}

func (d *measuredDir) Visit(_ int, e treewalk.Entry) treewalk.Dir {
	if e.Kind != unix.S_IFDIR {
		return nil
	}
	path := filepath.Join(d.path, e.Name)
	sub, err := d.node.Open(e.Name, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		d.note(path, nil, err)
		return nil
	}
	if sub.Dev != d.node.Dev {
		sub.Close()
		return nil
	}
	return &measuredDir{d.measurement, sub, path, d.depth - 1}
}

func (d *measuredDir) Leave(complete bool) {
	defer d.node.Close()
	if !complete {
		return
	}
	list, err := ListInDetail(d.node.ProcPath())
	for i := range list {
		list[i].Path = filepath.Join(d.path, wire.SnapDirName, list[i].Name)
	}
	d.note(d.path, list, err)
}
