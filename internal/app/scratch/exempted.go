package scratch

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/wire"
)

// checkExemptions stops a run whose exclusions would not keep what they name. A preview goes on with a warning.
func (s *sweep) checkExemptions(top wire.Ino) error {
	e := s.exclude
	if e.whole != "" {
		return nil
	}
	var refusal error
	if len(e.emptyFiles) > 0 {
		refusal = fmt.Errorf("the list %s is empty, and exempts nothing: fill it, or leave out --exclude-from", e.emptyFiles[0])
	} else {
		paths := exclude.Paths{Find: func(name string) (exclude.Entry, error) { return s.findExempt(top, name) },
			Bases: fmt.Sprintf("the root of the file system or from %q", s.top)}
		refusal = paths.Check(e.readings)
		if _, void := errors.AsType[*exclude.Void](refusal); !void {
			return refusal
		}
	}
	if isPreview := s.guard == nil; !isPreview {
		return refusal
	}
	s.warn(fmt.Sprintf("only a preview goes on with this: %v", refusal))
	return nil
}

// findExempt tries the bases from which treePaths.addTo matches a full path.
func (s *sweep) findExempt(top wire.Ino, name string) (found exclude.Entry, _ error) {
	t := s.exclude.paths
	names, resolved := components(name), components(t.resolve(name))
	if leadsTo(names, t.absolute) || leadsTo(resolved, t.resolved) {
		return exclude.Entry{Exists: true, IsDir: true}, nil
	}
	err := s.session.Do("walk", func(c *vfs.Call) error {
		type base struct {
			names []string
			path  string
			dir   wire.Ino
		}
		for _, b := range []base{
			{names, t.absolute, top},
			{resolved, t.resolved, top},
			{t.inFileSystem(resolved), c.RootPath, c.Root().Ino},
			{names, c.RootPath, c.Root().Ino},
			{names, "/", top},
		} {
			below, isBelow := cutNames(b.names, components(b.path))
			if !isBelow || len(below) == 0 {
				continue
			}
			var err error
			if found, err = entryAt(c, b.dir, below); found.Exists || err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}

// inFileSystem translates a path of this host, or returns nil if it is not on the mount of the tree.
func (t treePaths) inFileSystem(names []string) []string {
	local, inside := components(t.resolved), components(t.fromRoot)
	for len(local) > 0 && len(inside) > 0 && local[len(local)-1] == inside[len(inside)-1] {
		local = local[:len(local)-1]
		inside = inside[:len(inside)-1]
	}
	below, onMount := cutNames(names, local)
	if !onMount || !path.IsAbs(t.fromRoot) {
		return nil
	}
	return slices.Concat(inside, below)
}

// leadsTo reports whether names are those of dir, or of a directory above it.
func leadsTo(names []string, dir string) bool {
	_, isAbove := cutNames(components(dir), names)
	return isAbove
}

func cutNames(names, prefix []string) (rest []string, found bool) {
	if len(names) < len(prefix) || !slices.Equal(names[:len(prefix)], prefix) {
		return nil, false
	}
	return names[len(prefix):], true
}

func entryAt(c *vfs.Call, dir wire.Ino, names []string) (found exclude.Entry, _ error) {
	for i, name := range names {
		e, err := c.Client.Lookup(c.K, dir, name)
		c.Hold(e)
		if inowalk.Gone(err) || errors.Is(err, syscall.ENAMETOOLONG) {
			return found, nil
		}
		if err != nil {
			return found, err
		}
		kind := e.Attr.Mode & syscall.S_IFMT
		if i == len(names)-1 {
			found = exclude.Entry{Exists: true, IsDir: kind == syscall.S_IFDIR}
			if kind == syscall.S_IFLNK {
				found.Link, err = c.Client.Readlink(c.K, e.Ino)
			}
			return found, err
		}
		if kind != syscall.S_IFDIR {
			break
		}
		dir = e.Ino
	}
	return found, nil
}
