package treecopy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// Rename has the paths of one inode in the base and in the source.
type Rename struct{ From, To string }

// moves repeats renames in the destination. Each entry first goes to a private staging directory, so that
// no rename finds its new name taken. The first pass puts it in its place, and the second removes the
// staging directories. If any step fails, the walk copies the entry instead.
type moves struct {
	stagingName string
	stagings    map[string]*staging // by the old path of their parents; nil if there can be none
	parents     map[inodeID]bool
	byTarget    map[string]*move
	staged      []*move // entries before their directories
}

// staging lies in the highest directory that no quota separates from an entry.
type staging struct{ parent, dir *node }

type move struct {
	Rename
	staging *staging
	name    string
	landed  bool
}

func (c *copier) stage() {
	m := &c.moves
	*m = moves{stagingName: fmt.Sprintf(".capstan-update.%x", rand.Uint64()),
		stagings: map[string]*staging{}, parents: map[inodeID]bool{}, byTarget: map[string]*move{}}
	renames := slices.Clone(c.Update.Renames)
	slices.SortFunc(renames, func(a, b Rename) int { return strings.Compare(b.From, a.From) })
	for i, r := range renames {
		if c.ctx.Err() != nil {
			break
		}
		if path.Base(r.To) == wire.SnapDirName { // which always seems to exist
			continue
		}
		staged := &move{Rename: r, name: strconv.Itoa(i)}
		if staged.staging = c.detach(nofollow.Names(r.From), staged.name); staged.staging != nil {
			m.byTarget[r.To] = staged
			m.staged = append(m.staged, staged)
		}
	}
	if m.parents[c.roots.dst.ID()] {
		c.retry.Add(m.stagingName, true)
	}
}

// detach returns where the entry went, or nil.
func (c *copier) detach(names []string, stagedName string) *staging {
	last := len(names) - 1
	parent, err := c.roots.dst.DescendInMount(names[:last])
	if err != nil {
		return nil
	}
	defer parent.Close()
	for depth := range names {
		s := c.stagingIn(names[:depth])
		if s == nil {
			continue
		}
		err := rename(parent, names[last], s.dir, stagedName)
		if err == nil {
			return s
		}
		if !errors.Is(err, unix.EXDEV) {
			break
		}
	}
	return nil
}

func rename(from *node, name string, to *node, newName string) error {
	return nofollow.Call("rename", func() error { return unix.Renameat2(from.FD, name, to.FD, newName, unix.RENAME_NOREPLACE) })
}

func (c *copier) stagingIn(names []string) *staging {
	const share = 8 // of the descriptors; each takes two
	m, key := &c.moves, strings.Join(names, "/")
	if s, tried := m.stagings[key]; tried || len(m.stagings) > c.descriptors/share {
		return s
	}
	m.stagings[key] = nil
	parent, err := c.roots.dst.DescendInMount(names)
	if err != nil {
		return nil
	}
	if mkdir(parent, m.stagingName) != nil {
		parent.Close()
		return nil
	}
	m.parents[parent.ID()] = true
	dir, err := parent.Open(m.stagingName, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil || dir.Uid != c.uid && c.uid == 0 { // a user has exchanged it
		parent.Close()
		dir.Close()
		return nil
	}
	m.stagings[key] = &staging{parent, dir}
	return m.stagings[key]
}

// noteStaging has the next pass remove the staging directory in d, if there is one.
func (c *copier) noteStaging(d *dir) {
	if c.pass == 1 && c.moves.parents[d.dst.ID()] {
		c.retry.Add(d.path(c.moves.stagingName), true)
	}
}

// to returns the move that ends at an entry, or nil.
func (m *moves) to(d *dir, name string) *move {
	if len(m.byTarget) == 0 {
		return nil
	}
	return m.byTarget[d.path(name)]
}

// land returns the past of the entry that has the name afterwards.
func (c *copier) land(d *dir, name string, m *move) past {
	if c.pass == 1 && c.removeNow(c.ctx, d, name) == nil {
		d.arrivals.Store(true)
		m.landed = rename(m.staging.dir, m.name, d.dst, name) == nil
	}
	if !m.landed {
		return past{}
	}
	names := nofollow.Names(m.From)
	was := past{doubt: c.Update.Doubtful.top()}
	for _, name := range names {
		was.doubt = was.doubt.child(name)
	}
	was.base, _ = c.Update.Base.OpenBelow(names) // without it, everything is compared
	return was
}

// endMoves clears the staging directories of a run that was stopped. What cannot go back is in the base.
func (c *copier) endMoves(stopped bool) {
	for _, m := range slices.Backward(c.moves.staged) {
		if !stopped || m.landed {
			continue
		}
		if parent, err := c.roots.dst.DescendInMount(nofollow.Names(path.Dir(m.From))); err == nil {
			_ = rename(m.staging.dir, m.name, parent, path.Base(m.From)) // else it is removed below
			parent.Close()
		}
	}
	c.pass++
	for oldPath, s := range c.moves.stagings {
		if s == nil {
			continue
		}
		if stopped {
			d := &dir{parent: &dir{}, name: oldPath, dst: s.parent}
			c.check(d, c.moves.stagingName, c.removeNow(context.WithoutCancel(c.ctx), d, c.moves.stagingName))
		}
		s.parent.Close()
		s.dir.Close()
	}
}
