package scratch

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/wire"
)

type directory = inowalk.Dir[*dirState]

type dirState struct {
	// users are the walk, its pending files and its subdirectories. The last one gives up the directory's
	// reference of the client.
	users      atomic.Int64
	left       atomic.Int64 // entries that were listed and not deleted, and one until the listing is complete
	emptied    atomic.Bool  // the purge has deleted an entry
	lastChange time.Time    // before that
	empty      emptyDirs
}

func newDirState(lastChange time.Time) *dirState {
	s := &dirState{lastChange: lastChange}
	s.users.Store(1)
	s.left.Store(1)
	return s
}

func (s *dirState) entryGone() {
	s.emptied.Store(true)
	s.left.Add(-1)
}

// lastChange leaves the access time of a directory out, since every listing renews it.
func lastChange(a *wire.Attr) time.Time {
	t := wire.MaxTime(a.Mtime, a.Ctime)
	return time.Unix(t.Sec, int64(t.Nsec))
}

func (s *sweep) release(ctx context.Context, d *directory) {
	for ; d.State.users.Add(-1) == 0 && d.Parent != nil; d = d.Parent {
		s.chore.finishDir(ctx, d)
		s.session.Client.Forget(d.Ino, 1)
	}
}

// pathOf ends in a slash for the directory itself.
func (s *sweep) pathOf(d *directory, name string) string {
	if d.Parent != nil {
		name = d.Path("") + "/" + name
	}
	return strings.TrimRight(s.top, "/") + "/" + name
}

// inPlace reports whether d is still where it was listed. Its owner may have moved it out of the tree
// to save it. The cache usually answers.
func inPlace(c *vfs.Call, d *directory) (bool, error) {
	for ; d.Parent != nil; d = d.Parent {
		e, err := c.Client.Lookup(c.K, d.Parent.Ino, d.Name)
		if inowalk.Gone(err) {
			return false, nil
		}
		c.Hold(e)
		if err != nil || e.Ino != d.Ino {
			return false, err
		}
	}
	return true, nil
}

// list queues the files below a directory, or only the one with that name in it.
func (s *sweep) list(ctx context.Context, c *vfs.Call, top wire.Ino, only string) {
	c.K.Cancel = ctx.Done()
	if err := c.May(top, perm.Read|vfs.Search); err != nil {
		s.fail(s.top, err)
		return
	}
	s.dirs.Add(1)
	if only != "" {
		root := &directory{Ino: top, State: newDirState(time.Time{})}
		if _, err := s.visit(ctx, root, treewalk.Entry{Name: only, Kind: syscall.S_IFREG}); err != nil {
			s.fail(s.pathOf(root, only), err)
		}
		return
	}
	walk := inowalk.Walk[*dirState]{Client: c.Client, Jobs: maxListers,
		Caller: func() *client.Caller { return new(*c.K) },
		Visit:  func(d *directory, e treewalk.Entry) (*directory, error) { return s.visit(ctx, d, e) },
		Leave: func(d *directory, complete bool) error {
			if complete {
				d.State.left.Add(-1)
			}
			s.release(ctx, d)
			return nil
		},
		OnError: func(d *directory, name string, err error) {
			d.State.left.Add(1)
			if !inowalk.Gone(err) && ctx.Err() == nil {
				s.fail(s.pathOf(d, name), err)
			}
		}}
	walk.Run(ctx, top, newDirState(time.Time{}))
}

func (s *sweep) visit(ctx context.Context, dir *directory, entry treewalk.Entry) (below *directory, err error) {
	dir.State.left.Add(1)
	isDir := entry.Kind == syscall.S_IFDIR
	isNeededLink := entry.Kind == syscall.S_IFLNK && len(s.needed) > 0 && s.needed[dir.Path(entry.Name)]
	if s.exclude.rules.Has(entry.Name, isDir, dir.Path) || isNeededLink {
		s.excluded.Add(1)
		return nil, nil
	}
	if isRecord, err := s.records.includes(ctx, dir.Ino, entry.Name, isDir); isRecord || err != nil {
		return nil, err
	}
	switch {
	case s.chore.takes(entry.Kind):
		dir.State.users.Add(1)
		s.queue <- &candidate{dir: dir, Removal: client.Removal{Dir: dir.Ino, Name: entry.Name}}
	case entry.Kind == syscall.S_IFDIR:
		err = s.session.Do("walk", func(c *vfs.Call) error {
			c.K.Cancel = ctx.Done()
			e, err := c.Client.Lookup(c.K, dir.Ino, entry.Name)
			if err != nil || e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR { // it was replaced since
				c.Hold(e)
				return err
			}
			if len(s.volumes) > 0 && s.keepsVolume(e.Ino, s.pathOf(dir, entry.Name)) {
				c.Hold(e)
				return nil
			}
			s.dirs.Add(1)
			if err := c.May(e.Ino, perm.Read|vfs.Search); err != nil {
				c.Hold(e)
				s.fail(s.pathOf(dir, entry.Name+"/"), err)
				return nil
			}
			dir.State.users.Add(1)
			below = dir.Enter(entry.Name, e.Ino, newDirState(lastChange(&e.Attr.Attr)))
			return nil
		})
	}
	return below, err
}
