package nofollow

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// Walk visits one tree, without entering other file systems. It skips what is deleted meanwhile.
type Walk struct {
	Jobs     int
	DirsOnly bool
	// Visit receives each inode below the root, and says whether to enter a directory. Like OnError it is
	// called from all jobs at once.
	Visit   func(*Found) (enter bool, _ error)
	OnError func(path string, err error) // from the root
}

// Found is an entry. It is open during its visit, and a directory as long as anything below it is.
type Found struct {
	*Node
	Parent *Found // nil at the root
	Name   string

	walk *Walk
}

// Names lead to it from the root.
func (f *Found) Names() (names []string) {
	for ; f.Parent != nil; f = f.Parent {
		names = append(names, f.Name)
	}
	slices.Reverse(names)
	return names
}

// Run returns an error only if it could not begin, or was cancelled.
func (w *Walk) Run(ctx context.Context, root *Node) error {
	top, err := root.Descend(nil)
	if err == nil {
		err = top.MakeReadable()
	}
	if err != nil {
		top.Close()
		return err
	}
	treewalk.Walk(ctx, w.Jobs, walked{&Found{Node: top, walk: w}})
	return ctx.Err()
}

func (f *Found) check(err error) {
	if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
		f.walk.OnError(strings.Join(f.Names(), "/"), err)
	}
}

// walked implements treewalk.Dir.
type walked struct{ *Found }

func (d walked) List() []treewalk.Entry {
	entries, err := d.Node.List()
	d.check(err)
	return entries
}

func (d walked) Visit(_ int, e treewalk.Entry) treewalk.Dir {
	if d.walk.DirsOnly && e.Kind != unix.S_IFDIR && e.Kind != 0 {
		return nil
	}
	n, err := d.Open(e.Name, unix.O_PATH)
	f, enter := &Found{Node: n, Parent: d.Found, Name: e.Name, walk: d.walk}, false
	if err == nil && n.Dev == d.Dev && (n.Kind() == unix.S_IFDIR || !d.walk.DirsOnly) {
		enter, err = d.walk.Visit(f)
	}
	f.check(err)
	if enter && n.Kind() == unix.S_IFDIR {
		return walked{f}
	}
	n.Close()
	return nil
}

func (d walked) Leave(bool) { d.Close() }
