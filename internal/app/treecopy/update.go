package treecopy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// An update first takes away what is removed, and moves what is renamed into a staging directory. So no
// rename finds its new name taken. A walk over the changed paths then puts everything in its place.
// Unlike a copy, an interrupted update cannot be repeated with the same changes.

// plan is the changes at and below one path of the source.
type plan struct {
	change   *snapdiff.Change // nil if only something below has changed
	staged   string           // its name in the staging directory
	children map[string]*plan
}

func (p *plan) at(name string) *plan {
	for part := range strings.SplitSeq(name, "/") {
		if part == "." {
			break
		} else if p.children == nil {
			p.children = map[string]*plan{}
		}
		p.children[part] = cmp.Or(p.children[part], &plan{})
		p = p.children[part]
	}
	return p
}

func (d *dir) follow(p *plan) {
	d.plan = p
	for _, name := range slices.Sorted(maps.Keys(p.children)) {
		d.entries = append(d.entries, entry{Name: name})
	}
}

type updater struct {
	*copier
	root        *dir
	staging     *node
	stagingName string
}

func (c *copier) update(root *dir) (err error) {
	u := &updater{copier: c, root: root, stagingName: fmt.Sprintf(".capstan-update.%x", rand.Uint64())}
	if err = mkdir(root.dst, u.stagingName); err == nil {
		u.staging, err = root.dst.Open(u.stagingName, unix.O_PATH|unix.O_DIRECTORY)
	}
	if err != nil {
		return inDestination(err)
	}
	defer u.staging.Close()
	all := &plan{}
	var leaving []*plan
	for i := range c.Changes {
		change, p := &c.Changes[i], &plan{}
		if change.Kind != snapdiff.Removed {
			p = all.at(change.Path)
		}
		if p.change = change; change.From != "" || change.Kind == snapdiff.Removed {
			p.staged, leaving = strconv.Itoa(i), append(leaving, p)
		}
	}
	// Entries leave before their directories, and a name is linked before it leaves.
	slices.SortFunc(leaving, func(a, b *plan) int {
		return cmp.Or(strings.Compare(oldPath(b.change), oldPath(a.change)), cmp.Compare(a.change.Kind, b.change.Kind))
	})
	for _, p := range leaving {
		if err := cmp.Or(c.ctx.Err(), u.detach(p)); err != nil {
			return inDestination(nofollow.Wrap(oldPath(p.change), err))
		}
	}
	root.follow(all)
	walk(c.run, u, root)
	return nil
}

func oldPath(c *snapdiff.Change) string { return cmp.Or(c.From, c.Path) }

// allow gives the owner of n rights that it lacks. The walk sets the mode again.
func (u *updater) allow(n *node, rights uint32) error {
	if u.uid == 0 || n.Uid != u.uid || n.Perm()&rights == rights {
		return nil
	}
	return n.Chmod(n.Perm() | rights)
}

func (u *updater) openWritable(names []string) (*node, error) {
	n, err := u.root.openDestination(names)
	if err == nil {
		if err = u.allow(n, unix.S_IRWXU); err != nil {
			n.Close()
		}
	}
	return n, err
}

func (u *updater) detach(p *plan) error {
	names, open := strings.Split(oldPath(p.change), "/"), u.openWritable
	if p.change.Kind == snapdiff.Linked {
		open = u.root.openDestination
	}
	name := names[len(names)-1]
	parent, err := open(names[:len(names)-1])
	if err != nil {
		return err
	}
	defer parent.Close()
	switch {
	case p.change.Kind == snapdiff.Linked:
		return nofollow.Call("link", func() error { return unix.Linkat(parent.FD, name, u.staging.FD, p.staged, 0) })
	case p.change.Kind == snapdiff.Removed && p.change.Dir:
		return parent.Rmdir(name)
	case p.change.Kind == snapdiff.Removed:
		return parent.Unlink(name)
	case p.change.Dir: // its ".." changes
		moved, err := u.openWritable(names)
		if err != nil {
			return err
		}
		moved.Close()
	}
	return nofollow.Call("rename", func() error { return unix.Renameat(parent.FD, name, u.staging.FD, p.staged) })
}

func (u *updater) visit(j *job, d *dir, e entry) (*dir, error) {
	p := d.plan.children[e.Name]
	if p.staged != "" {
		flags := uint(unix.RENAME_NOREPLACE)
		if e.Name == wire.SnapDirName {
			flags = 0
		} // which always seems to exist
		err := nofollow.Call("rename", func() error { return unix.Renameat2(u.staging.FD, p.staged, d.dst.FD, e.Name, flags) })
		if err != nil || p.change.Kind == snapdiff.Linked {
			return nil, inDestination(err)
		}
	}
	if c := p.change; c != nil && !c.Dir && c.Kind != snapdiff.Added {
		return nil, u.patch(j, d, e.Name, c.Ranges)
	}
	sub, err := u.copier.visit(j, d, e)
	if sub != nil {
		sub.follow(p)
	}
	return sub, err
}

// staged reports whether an update has moved an entry into the directory.
func (d *dir) staged(name string) bool { return d.plan != nil && d.plan.children[name].staged != "" }

func (u *updater) leave(d *dir) (err error) {
	if d == u.root {
		err = inDestination(d.dst.Rmdir(u.stagingName))
	}
	return errors.Join(err, u.copier.leave(d))
}

// patch changes a file in place, so that all its names follow.
func (u *updater) patch(j *job, d *dir, name string, ranges []snapdiff.Range) error {
	src, err := d.src.Open(name, unix.O_PATH)
	if err != nil {
		return inSource(err)
	}
	defer src.Close()
	defer u.hardLinks.lock(linkKey(src))()
	want, err := u.wanted(src)
	if err != nil {
		return err
	}
	dst, err := d.dst.Open(name, unix.O_PATH)
	if err != nil {
		return inDestination(err)
	}
	defer dst.Close()
	if dst.Kind() != src.Kind() {
		return inDestination(errReplaced)
	} else if src.Kind() == unix.S_IFREG && (len(ranges) > 0 || src.Size != dst.Size) {
		if err := u.patchData(j, src, dst, ranges); err != nil {
			return err
		}
	}
	u.files.Add(1)
	return inDestination(u.apply(want, dst, true, false))
}

func (u *updater) patchData(j *job, src, dst *node, ranges []snapdiff.Range) error {
	if err := cmp.Or(inSource(src.MakeReadable()), inDestination(u.allow(dst, unix.S_IWUSR))); err != nil {
		return err
	}
	out, err := nofollow.OpenAt(unix.AT_FDCWD, dst.ProcPath(), unix.O_WRONLY, 0)
	if err != nil {
		return inDestination(err)
	}
	for i := 0; i < len(ranges) && err == nil; i++ {
		r, hole := ranges[i], int64(0)
		if hole, err = unix.Seek(src.FD, r.Offset, unix.SEEK_HOLE); err == nil && hole < r.End {
			err = inDestination(nofollow.Call("punch a hole", func() error {
				return unix.Fallocate(out.FD, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, hole, r.End-hole)
			}))
		}
		if err == nil {
			_, _, err = u.copyRange(j, src, out, r.Offset, r.End)
		}
	}
	if err = cmp.Or(err, out.Stat()); err == nil && out.Size != src.Size {
		err = inDestination(nofollow.Call("truncate", func() error { return unix.Ftruncate(out.FD, src.Size) }))
	}
	return errors.Join(err, inDestination(nofollow.Wrap("close", unix.Close(out.FD))), dst.Stat()) // a write may clear set-id bits
}
