package treestat

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

const maxPurges = 1024

// Expiring selects the files that scheduled purges will delete. It learns of them from the notices on the searched
// directories, and on those above them in the mount.
type Expiring struct {
	Until    time.Time // a purge that is due later counts as well
	OnNotice func(name, dir string, n purgelog.Notice)

	mu     sync.Mutex
	purges []purge
}

// purge covers the found paths that begin with typed. Replacing that by within gives their paths from the purged
// directory.
type purge struct {
	*scratch.Forecast
	typed, within string
}

// AnyPurge reports whether the search has met one.
func (e *Expiring) AnyPurge() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.purges) > 0
}

// readAbove reads the notices of the top of a search, and of its ancestors.
func (e *Expiring) readAbove(top *directory) error {
	physical, err := filepath.EvalSymlinks(top.ProcPath())
	if err != nil {
		return nofollow.Wrap(top.path, err)
	}
	for dir := physical; ; dir = filepath.Dir(dir) {
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return nofollow.Wrap(dir, err)
		}
		if st.Dev != top.Dev {
			return nil
		}
		err := e.read(dir, dir, st.Ino, purge{typed: top.path, within: strings.TrimPrefix(physical, dir)})
		if err != nil || dir == "/" {
			return err
		}
	}
}

// readEntry reads the notices of a subdirectory.
func (e *Expiring) readEntry(d *directory, name string) error {
	st, err := d.StatEntry(name)
	if err != nil {
		return err
	}
	return e.read(d.ProcPath()+"/"+name, d.pathOf(name), st.Ino, purge{typed: d.pathOf(name)})
}

func (e *Expiring) read(path, shown string, ino uint64, covers purge) error {
	names, err := sized(func(b []byte) (int, error) { return unix.Lgetxattr(path, purgelog.NoticePrefix, b) })
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EOPNOTSUPP) { // a mount before 0.7.0 has them in its listing
		names, err = sized(func(b []byte) (int, error) { return unix.Llistxattr(path, b) })
	}
	if err != nil {
		return nofollow.Wrap(shown, err)
	}
	for xattr := range strings.SplitSeq(string(names), "\x00") {
		name, isNotice := strings.CutPrefix(xattr, purgelog.NoticePrefix)
		if !isNotice {
			continue
		}
		var n purgelog.Notice
		value, err := sized(func(b []byte) (int, error) { return unix.Lgetxattr(path, xattr, b) })
		if err == nil {
			err = json.Unmarshal(value, &n)
		}
		if err == nil && n.Dir == wire.Ino(ino) {
			err = e.add(name, shown, n, covers)
		}
		if err != nil {
			return fmt.Errorf("the purge %q of %s: %w", name, shown, err)
		}
	}
	return nil
}

// sized asks for the size first, since most directories have no xattr.
func sized(get func([]byte) (int, error)) ([]byte, error) {
	n, err := get(nil)
	if err != nil || n == 0 {
		return nil, err
	}
	value := make([]byte, wire.MaxXattrValue)
	n, err = get(value)
	return value[:max(n, 0)], err
}

func (e *Expiring) add(name, dir string, n purgelog.Notice, p purge) (err error) {
	if p.Forecast, err = scratch.NewForecast(n, e.Until); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.purges) == maxPurges {
		return errors.New("there are too many purges: search a smaller tree")
	}
	e.purges = append(e.purges, p)
	e.OnNotice(name, dir, n)
	return nil
}

func (e *Expiring) selects(path string, st *unix.Stat_t) bool {
	if kind := st.Mode & unix.S_IFMT; kind != unix.S_IFREG && kind != unix.S_IFLNK {
		return false
	}
	lastUse := time.Unix(st.Ctim.Unix())
	for _, t := range []unix.Timespec{st.Atim, st.Mtim} {
		if used := time.Unix(t.Unix()); used.After(lastUse) {
			lastUse = used
		}
	}
	e.mu.Lock()
	purges := e.purges
	e.mu.Unlock()
	for _, p := range purges {
		below, covered := strings.CutPrefix(path, strings.TrimSuffix(p.typed, "/")+"/")
		if covered && p.Deletes(p.within+"/"+below, lastUse) {
			return true
		}
	}
	return false
}
