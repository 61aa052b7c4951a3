package history

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"cmp"
	"os"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxDepth       = 1024    // of a walk, which holds three descriptors at each level
	maxRenamedDirs = 1 << 16 // that are searched for
)

type entry = treewalk.Entry

// run is one Undelete.Run.
type run struct {
	*Undelete
	ctx          context.Context
	only         []string // a copy takes just this path below its root, if it is not nil
	keepsRenamed bool

	mu          sync.Mutex // guards the callbacks, and the fields below
	result      Result
	renamedDirs map[uint64]string // their paths in the snapshot, by live inode
}

// target is a directory that receives entries. Below --to, it is made when the first one comes.
type target struct {
	dir    *node
	path   string
	parent *target
	mode   uint32
}

func (t *target) open() (err error) {
	if t.dir != nil {
		return nil
	}
	if err := t.parent.open(); err != nil {
		return err
	}
	name := filepath.Base(t.path)
	err = nofollow.Call("mkdir", func() error { return unix.Mkdirat(t.parent.dir.FD, name, t.mode|unix.S_IRWXU) })
	if err == nil || errors.Is(err, unix.EEXIST) {
		t.dir, err = t.parent.dir.Descend([]string{name})
	}
	return err
}

func (r *run) report(item Item) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if item.Outcome == Renamed {
		r.result.Renamed++
	} else {
		r.result.Restored++
	}
	r.OnItem(item)
}

// check reports an error that is not nil.
func (r *run) check(path string, err error) {
	if err == nil || r.ctx.Err() != nil && errors.Is(err, r.ctx.Err()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Failures++
	r.OnFailure(path, err)
}

// wasRenamed reports whether an inode of a snapshot lives on under another name. That cannot be told
// of a file that had several, since links come and go, so its missing name counts as deleted.
func wasRenamed(past *node) (bool, error) {
	text, found, err := past.GetXattr(userxattr.LiveLinks)
	if err == nil && !found {
		err = errors.New("this mount cannot tell deleted files from renamed ones: upgrade it to version 0.4.0")
	}
	if err != nil {
		return false, err
	}
	links, err := strconv.ParseUint(text, 10, 64)
	return links > 0 && (past.Kind() == unix.S_IFDIR || past.Nlink == 1), err
}

// skips reports a renamed entry.
func (r *run) skips(past *node, livePath string) (bool, error) {
	if strings.HasPrefix(filepath.Base(livePath), stagingPrefix) { // a snapshot has caught another run
		return true, nil
	}
	if r.keepsRenamed {
		return false, nil
	}
	renamed, err := wasRenamed(past)
	if !renamed {
		return false, err
	}
	r.report(Item{Renamed, livePath, past.Kind() == unix.S_IFDIR})
	if past.Kind() != unix.S_IFDIR || r.renamedDirs == nil {
		return true, nil
	}
	text, err := required(past.GetXattr(wire.SnapInoXattr))
	ino, parseErr := strconv.ParseUint(text, 10, 64)
	pastPath, pathErr := os.Readlink(past.ProcPath())
	if err := cmp.Or(err, parseErr, pathErr); err != nil {
		return true, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.renamedDirs) == maxRenamedDirs {
		return true, fmt.Errorf("more than %d directories were renamed, so this one is not searched for losses", maxRenamedDirs)
	}
	r.renamedDirs[ino] = pastPath
	return true, nil
}

// fillDirectory restores what a directory lacks, at any depth.
func (r *run) fillDirectory(past, live *node, path string) error {
	into := &target{dir: live, path: path}
	if r.To != "" {
		to, err := r.openTo()
		if err != nil {
			return err
		}
		defer to.dir.Close()
		into = &target{parent: to, path: filepath.Join(to.path, filepath.Base(path)), mode: live.Perm()}
		defer func() { into.dir.Close() }()
	}
	r.renamedDirs = map[uint64]string{}
	r.fill(past, live, into, 0)
	// A renamed directory may have lost entries too, and may have renamed directories in it.
	for len(r.renamedDirs) > 0 && r.ctx.Err() == nil {
		wanted := r.renamedDirs
		r.renamedDirs = map[uint64]string{}
		r.seek(live, into, 0, func(dir *node, at *target) bool {
			oldPath, isWanted := wanted[dir.Ino]
			if isWanted {
				delete(wanted, dir.Ino)
				r.fillRenamed(oldPath, dir, at)
			}
			return len(wanted) > 0
		})
		for _, oldPath := range wanted {
			r.check(oldPath, errors.New("it was moved out of this directory, and may have lost entries: compare with `capstan snap diff`"))
		}
	}
	return r.ctx.Err()
}

// fillRenamed takes the path that a live directory has in the snapshot.
func (r *run) fillRenamed(oldPath string, live *node, into *target) {
	past, err := nofollow.OpenDir(oldPath)
	if err == nil && !client.InSnapshot(wire.Ino(past.Ino)) {
		past.Close()
		err = errors.New("the snapshot has moved meanwhile")
	}
	r.check(into.path, err)
	if err == nil {
		r.fill(past, live, into, 0)
		past.Close()
	}
}

// seek visits the directories below live that the caller may read, until visit returns false.
func (r *run) seek(live *node, into *target, depth int, visit func(*node, *target) bool) (goOn bool) {
	goOn = true
	err := r.eachPart(live, func(entries []entry) {
		for i := 0; i < len(entries) && goOn; i++ {
			if entries[i].Kind != unix.S_IFDIR || depth == maxDepth {
				continue
			}
			if dir, at := r.enter(live, into, entries[i].Name); dir != nil {
				goOn = visit(dir, at) && r.seek(dir, at, depth+1, visit)
				r.leave(dir, at)
			}
		}
	})
	if !errors.Is(err, unix.EACCES) {
		r.check(into.path, err)
	}
	return goOn
}

// enter returns nil unless the entry is a directory of this file system.
func (r *run) enter(live *node, into *target, name string) (*node, *target) {
	at := &target{parent: into, path: filepath.Join(into.path, name)}
	dir, err := ignoreAbsent(live.Descend([]string{name}))
	r.check(at.path, err)
	if dir == nil || dir.Dev != live.Dev {
		dir.Close()
		return nil, nil
	}
	at.mode = dir.Perm()
	if r.To == "" {
		at.dir = dir
	}
	return dir, at
}

func (r *run) leave(dir *node, at *target) {
	if at.dir != dir {
		at.dir.Close()
	}
	dir.Close()
}

// eachPart lists a directory from its start.
func (r *run) eachPart(dir *node, use func([]entry)) error {
	listing, err := dir.Descend(nil)
	if err != nil {
		return err
	}
	defer listing.Close()
	for r.ctx.Err() == nil {
		entries, err := listing.List()
		if len(entries) == 0 {
			return err
		}
		use(entries)
	}
	return nil
}

// fill enters only the directories below which something has changed.
func (r *run) fill(past, live *node, into *target, depth int) {
	if token := changeToken(past); token != "" && token == changeToken(live) {
		return
	}
	if r.To == "" && depth <= 2 {
		if err := checkSameVolume(past, live); err != nil {
			r.check(into.path, err)
			return
		}
	}
	if depth == maxDepth {
		r.check(into.path, fmt.Errorf("it lies %d levels down: name it in another run", maxDepth))
		return
	}
	r.check(into.path, r.eachPart(past, func(entries []entry) {
		var missing []string
		for _, e := range entries {
			st, err := live.StatEntry(e.Name)
			switch {
			case errors.Is(err, unix.ENOENT) && r.To == "" && isRecords(past, live, e.Name): // as revoked keys would return
			case errors.Is(err, unix.ENOENT):
				missing = append(missing, e.Name)
			case err != nil:
				r.check(filepath.Join(into.path, e.Name), err)
			case ownrecords.IsTree(wire.Ino(live.Ino) == wire.RootIno, e.Name, perm.File{Mode: st.Mode, UID: st.Uid}):
				// What it lacks was removed on purpose, such as a revoked key.
			case e.Kind == unix.S_IFDIR && st.Mode&unix.S_IFMT == unix.S_IFDIR:
				r.fillSubdirectory(past, live, into, e.Name, depth+1)
			case e.Kind == unix.S_IFDIR || st.Mode&unix.S_IFMT == unix.S_IFDIR:
				r.check(filepath.Join(into.path, e.Name), errors.New("an entry of another type has taken its place: name it in another run, with --to"))
			}
		}
		r.restore(past, into, missing)
	}))
}

// isRecords reports whether an entry of a snapshot was a tree of Capstan's records.
func isRecords(past, live *node, name string) bool {
	if !slices.Contains(ownrecords.Trees(), name) {
		return false
	}
	st, err := past.StatEntry(name)
	return err == nil && ownrecords.IsTree(wire.Ino(live.Ino) == wire.RootIno, name, perm.File{Mode: st.Mode, UID: st.Uid})
}

func (r *run) fillSubdirectory(past, live *node, into *target, name string, depth int) {
	dir, at := r.enter(live, into, name)
	if dir == nil {
		return
	}
	defer r.leave(dir, at)
	old, err := past.Descend([]string{name})
	r.check(at.path, err)
	if err == nil {
		r.fill(old, dir, at, depth)
		old.Close()
	}
}

// restore leaves the directory alone if all the names were only renamed.
func (r *run) restore(past *node, into *target, names []string) {
	var deleted []string
	for _, name := range names {
		path := filepath.Join(into.path, name)
		n, err := past.Open(name, unix.O_PATH)
		skipped := true
		if err == nil {
			skipped, err = r.skips(n, path)
			n.Close()
		}
		r.check(path, err)
		switch {
		case skipped || err != nil:
		case r.DryRun:
			r.report(Item{Missing, path, n.Kind() == unix.S_IFDIR})
		default:
			deleted = append(deleted, name)
		}
	}
	if len(deleted) > 0 {
		r.copyMissing(past, into, deleted)
	}
}
