// Package inowalk walks a tree through a client, as package nofollow does by system calls. It goes by inode
// numbers, so it follows no symbolic link, and neither renames nor the length of a path matter.
package inowalk

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/wire"
)

// entriesAtOnce is how much of each open directory is in memory.
const entriesAtOnce = 1024

// Walk keeps a T with each directory. Its functions are called from all jobs at once.
type Walk[T any] struct {
	Client *client.Client
	Caller func() *client.Caller
	Jobs   int
	// Visit handles an entry. It enters a directory by returning the result of Enter.
	Visit func(d *Dir[T], e treewalk.Entry) (*Dir[T], error)
	// Leave follows all below a directory, even if the walk was cancelled. It gets the reference back.
	Leave func(d *Dir[T], complete bool) error
	// OnError gets an empty name for an error of the directory itself. The walk goes on.
	OnError func(d *Dir[T], name string, err error)
}

// Dir is a directory that the walk is in.
type Dir[T any] struct {
	Parent *Dir[T] // nil at the root
	Name   string
	Ino    wire.Ino
	Depth  int
	State  T

	handle *client.File
	cookie uint64
}

// Enter takes over a reference to a subdirectory.
func (d *Dir[T]) Enter(name string, ino wire.Ino, state T) *Dir[T] {
	return &Dir[T]{Parent: d, Name: name, Ino: ino, Depth: d.Depth + 1, State: state}
}

// Path leads from the root to an entry, or to d if name is empty. For the root it is empty.
func (d *Dir[T]) Path(name string) string {
	var names []string
	if name != "" {
		names = append(names, name)
	}
	for ; d.Parent != nil; d = d.Parent {
		names = append(names, d.Name)
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// Gone reports whether an error says that somebody has removed the entry.
func Gone(err error) bool { return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) }

// Run walks below a directory to which the caller holds a reference.
func (w *Walk[T]) Run(ctx context.Context, root wire.Ino, state T) {
	treewalk.Walk(ctx, w.Jobs, walked[T]{w, &Dir[T]{Ino: root, State: state}})
}

// walked implements treewalk.Dir.
type walked[T any] struct {
	walk *Walk[T]
	*Dir[T]
}

func (d walked[T]) check(name string, err error) {
	if err != nil {
		d.walk.OnError(d.Dir, name, err)
	}
}

func (d walked[T]) List() (entries []treewalk.Entry) {
	c, k := d.walk.Client, d.walk.Caller()
	var err error
	if d.handle == nil {
		d.handle, err = c.Open(k, d.Ino, syscall.O_RDONLY, false)
	}
	for more := true; more && err == nil && len(entries) == 0; {
		more = false
		err = c.Readdir(k, d.handle, d.cookie, func(e *client.DirEntry) bool {
			d.cookie, more = e.Cookie, true
			if e.Name != "." && e.Name != ".." {
				entries = append(entries, treewalk.Entry{Name: e.Name, Kind: e.Mode & syscall.S_IFMT})
			}
			return len(entries) < entriesAtOnce
		})
	}
	d.check("", err)
	return entries
}

func (d walked[T]) Visit(_ int, e treewalk.Entry) treewalk.Dir {
	sub, err := d.walk.Visit(d.Dir, e)
	d.check(e.Name, err)
	if sub == nil {
		return nil
	}
	return walked[T]{d.walk, sub}
}

func (d walked[T]) Leave(complete bool) {
	if d.handle != nil {
		d.walk.Client.Release(d.handle)
	}
	d.check("", d.walk.Leave(d.Dir, complete))
}
