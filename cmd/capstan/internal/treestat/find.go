package treestat

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/fnmatch"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// kinds are the letters of find's -type.
var kinds = map[uint32]string{unix.S_IFREG: "f", unix.S_IFDIR: "d", unix.S_IFLNK: "l", unix.S_IFIFO: "p",
	unix.S_IFSOCK: "s", unix.S_IFCHR: "c", unix.S_IFBLK: "b"}

// Found is a match.
type Found struct {
	Path     string    `json:"path"`
	Type     string    `json:"type"`
	Size     uint64    `json:"size"`
	UID      uint32    `json:"uid"`
	GID      uint32    `json:"gid"`
	Modified time.Time `json:"modified"`
	Changed  time.Time `json:"changed"`
}

// Find lists the entries that meet all conditions, in no particular order. A zero value is no condition.
type Find struct {
	ChangedSince time.Time // by the change time
	MinSize      uint64    // of a regular file
	UID          *uint32
	Name         string // a pattern of the shell
	Types        string // letters of kinds
	Pool         string // the name of a regular file's data pool
	Expiring     *Expiring
	// Everywhere skips no directory. Statistics lack the files whose oldest names are outside the tree.
	Everywhere bool

	// The callbacks are not called concurrently. An error of OnFound ends the search.
	OnFound func(Found) error
	OnError func(path string, err error)

	stop    context.CancelCauseFunc
	skipped atomic.Uint64

	pattern fnmatch.Pattern // of Name

	mu    sync.Mutex
	links otherNames
}

func (f *Find) check() (err error) {
	if strings.Contains(f.Name, "/") {
		return fmt.Errorf("%q is no pattern for a name: write one like '*.log', without a slash", f.Name)
	}
	if f.pattern, err = fnmatch.Compile(f.Name); err != nil {
		return fmt.Errorf("%q is no pattern for a name: %w", f.Name, err)
	}
	if strings.Trim(f.Types, "fdlpscb,") != "" {
		return fmt.Errorf("%q is no type: write f, d, l, p, s, c or b", f.Types)
	}
	return nil
}

// Run goes on after an entry that it cannot read, and then returns an error.
func (f *Find) Run(ctx context.Context, root string) error {
	if err := f.check(); err != nil {
		return err
	}
	ctx, f.stop = context.WithCancelCause(ctx)
	defer f.stop(nil)
	top, err := openTop(root)
	if err != nil {
		return err
	}
	if f.Expiring != nil {
		if err := f.Expiring.readAbove(top); err != nil {
			top.Close()
			return err
		}
	}
	f.offer(root, filepath.Base(root), &top.Stat_t)
	w := &walk{visit: f.visit, onError: f.OnError}
	err = w.run(ctx, top)
	if ctx.Err() != nil || !f.links.anyMissing() {
		return err
	}
	if top, err = openTop(root); err != nil {
		return err
	}
	w.visit = f.visitOtherNames
	f.skipped.Store(0) // this walk enters them
	return w.run(ctx, top)
}

// rulesOut reports whether the statistics of a subdirectory show that neither it nor anything below it matches.
// One that cannot be read rules out nothing.
func (f *Find) rulesOut(d *directory, name string) bool {
	below := func(xattr string, least uint64) bool {
		n, err := d.number(name, xattr)
		return err == nil && n < least
	}
	switch {
	case !f.ChangedSince.IsZero() && below("ceph.dir.rctime", uint64(max(f.ChangedSince.Unix(), 0))):
	case f.MinSize > 0 && below("ceph.dir.rbytes", f.MinSize):
	case f.UID != nil && below(fmt.Sprint(userxattr.HasUser, *f.UID), 1):
	default:
		return false
	}
	return true
}

func (f *Find) prunes() bool {
	return !f.Everywhere && (!f.ChangedSince.IsZero() || f.MinSize > 0 || f.UID != nil)
}

// Skipped counts the directories that Run has ruled out by their statistics.
func (f *Find) Skipped() uint64 { return f.skipped.Load() }

func (f *Find) visit(d *directory, e treewalk.Entry) (enter bool, _ error) {
	isDir := e.Kind == unix.S_IFDIR
	if isDir && f.prunes() && f.rulesOut(d, e.Name) {
		f.skipped.Add(1)
		return false, nil
	}
	if isDir && f.Expiring != nil {
		if err := f.Expiring.readEntry(d, e.Name); err != nil {
			return false, err
		}
	}
	// A file of another name may have further names in the directories that were ruled out.
	if f.hasType(e.Kind) && (f.hasName(e.Name) || f.prunes()) {
		st, err := d.StatEntry(e.Name)
		if err != nil {
			return false, err
		}
		if err := f.offerEntry(d, e.Name, &st); err != nil {
			return false, err
		}
	}
	return isDir && (f.Types != "d" || hasSubdirs(d, e.Name)), nil
}

func (f *Find) visitOtherNames(d *directory, e treewalk.Entry) (enter bool, _ error) {
	if e.Kind == unix.S_IFDIR || !f.hasType(e.Kind) || !f.hasName(e.Name) {
		return true, nil
	}
	st, err := d.StatEntry(e.Name)
	if err == nil && st.Nlink > 1 {
		err = f.offerEntry(d, e.Name, &st)
	}
	return false, err
}

func (f *Find) hasType(kind uint32) bool {
	return (f.Types == "" || strings.Contains(f.Types, kinds[kind])) && (f.MinSize == 0 && f.Pool == "" || kind == unix.S_IFREG)
}

func (f *Find) hasName(name string) bool { return f.Name == "" || f.pattern.Matches(name) }

func (f *Find) hasAttrs(st *unix.Stat_t) bool {
	recent := f.ChangedSince.IsZero() || !time.Unix(st.Ctim.Unix()).Before(f.ChangedSince)
	owned := f.UID == nil || *f.UID == st.Uid
	return recent && owned && uint64(st.Size) >= f.MinSize && f.hasType(st.Mode&unix.S_IFMT)
}

// offerEntry asks for the pool last, since that takes a request.
func (f *Find) offerEntry(d *directory, name string, st *unix.Stat_t) error {
	if f.Pool != "" && f.hasAttrs(st) {
		if pool, err := d.statistic(name, wire.FileLayoutXattr+".pool"); err != nil || pool != f.Pool {
			return err
		}
	}
	f.offer(d.pathOf(name), name, st)
	return nil
}

func (f *Find) offer(path, name string, st *unix.Stat_t) {
	kind := st.Mode & unix.S_IFMT
	if !f.hasAttrs(st) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.prunes() && kind != unix.S_IFDIR && st.Nlink > 1 {
		isNew, err := f.links.add(st.Ino, uint64(st.Nlink), path)
		if err != nil {
			f.stop(err)
		}
		if !isNew {
			return
		}
	}
	if !f.hasName(name) || f.Expiring != nil && !f.Expiring.selects(path, st) {
		return
	}
	if err := f.OnFound(Found{path, kinds[kind], uint64(st.Size), st.Uid, st.Gid, printableTime(st.Mtim), printableTime(st.Ctim)}); err != nil {
		f.stop(err)
	}
}

// printableTime keeps a time within what JSON can hold.
func printableTime(t unix.Timespec) time.Time {
	const endOfYear9999 = 253402300799
	return time.Unix(min(max(t.Sec, 0), endOfYear9999), t.Nsec).UTC()
}
