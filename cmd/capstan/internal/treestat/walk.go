// Package treestat says what takes the space in a tree, and finds files in it. It uses the recursive statistics
// of directories to leave out most of the tree, and works through a mount with the caller's permissions.
package treestat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// jobs is how many requests share a round trip.
const jobs = 16

const maxNamed = 4096

// directory is open while anything below it is visited.
type directory struct {
	*nofollow.Node
	path  string // begins with the one that was typed
	depth int
}

func (d *directory) pathOf(name string) string {
	if name == "" {
		return d.path
	}
	return strings.TrimSuffix(d.path, "/") + "/" + name
}

// statistic reads a short xattr of a subdirectory without opening it, or with an empty name that of d.
func (d *directory) statistic(name, xattr string) (text string, err error) {
	if name == "" {
		name = "."
	}
	var buffer [64]byte
	err = nofollow.Call("get "+xattr, func() error {
		n, err := unix.Lgetxattr(d.ProcPath()+"/"+name, xattr, buffer[:])
		text = string(buffer[:max(n, 0)])
		return err
	})
	return text, err
}

func (d *directory) number(name, xattr string) (uint64, error) {
	text, err := d.statistic(name, xattr)
	if err != nil {
		return 0, err
	}
	whole, _, _ := strings.Cut(text, ".") // of a time, the seconds
	return strconv.ParseUint(whole, 10, 64)
}

func openTop(path string) (*directory, error) {
	n, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	return &directory{Node: n, path: path}, nil
}

// walk stays in one file system, follows no symbolic link, and skips what is deleted meanwhile.
type walk struct {
	// visit says whether to enter a subdirectory. It is called from all jobs at once.
	visit   func(d *directory, e treewalk.Entry) (enter bool, _ error)
	onError func(path string, err error) // is called by one at a time

	mu       sync.Mutex
	failures int
	named    map[string]bool // the first failures, which a second walk meets again
}

// run closes top.
func (w *walk) run(ctx context.Context, top *directory) error {
	treewalk.Walk(ctx, jobs, walked{top, w})
	if ctx.Err() == nil && w.failures > 0 {
		return fmt.Errorf("%d entries could not be read", w.failures)
	}
	return context.Cause(ctx)
}

func (w *walk) check(path string, err error) {
	if err == nil || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) {
		return
	}
	if errors.Is(err, unix.EACCES) {
		err = unix.EACCES // the system call does not matter
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.named[path] {
		return
	}
	if w.named == nil {
		w.named = map[string]bool{}
	}
	if len(w.named) < maxNamed {
		w.named[path] = true
	}
	w.failures++
	w.onError(path, err)
}

// walked implements treewalk.Dir.
type walked struct {
	*directory
	walk *walk
}

func (d walked) List() []treewalk.Entry {
	entries, err := d.Node.List()
	d.walk.check(d.path, err)
	return entries
}

func (d walked) Visit(_ int, e treewalk.Entry) treewalk.Dir {
	if e.Kind == 0 {
		st, err := d.StatEntry(e.Name)
		d.walk.check(d.pathOf(e.Name), err)
		e.Kind = st.Mode & unix.S_IFMT
	}
	enter, err := d.walk.visit(d.directory, e)
	var n *nofollow.Node
	if err == nil && enter && e.Kind == unix.S_IFDIR {
		n, err = d.Open(e.Name, unix.O_RDONLY|unix.O_DIRECTORY)
	}
	if err != nil {
		d.walk.check(d.pathOf(e.Name), err)
	}
	if n == nil || n.Dev != d.Dev {
		n.Close()
		return nil
	}
	return walked{&directory{n, d.pathOf(e.Name), d.depth + 1}, d.walk}
}

func (d walked) Leave(bool) { d.Close() }
