package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/wire"
)

// checkExemptions stops a run whose exclusions would not keep what they name. A preview goes on with a warning.
func (s *sweep) checkExemptions(top wire.Ino, cluster string) error {
	e := s.exclude
	if e.whole != "" {
		return nil
	}
	s.needed = map[string]bool{}
	paths := exclude.Paths{
		Needed: s.needed,
		Find:   func(name string) (exclude.Entry, error) { return s.findExempt(top, name) },
		Names:  func(dir string) ([]string, error) { return s.listExempt(top, dir) },
		Warn:   func(warning string) { s.warn(warning) },
		Rules:  e.rules,
		Top:    e.paths.fromRoot,
		Bases:  fmt.Sprintf("the root of the file system or from %q", s.top),
	}
	refusal := paths.Check(e.readings)
	if _, void := errors.AsType[*exclude.Void](refusal); refusal != nil && !void {
		return refusal
	}
	refusal = cmp.Or(refusal, e.findAliasSlip(cluster))
	for _, file := range e.unreadFiles {
		if isList, err := s.isListForTree(top, file); err != nil {
			return fmt.Errorf("look for the exclusion %q: %w", file, err)
		} else if isList {
			refusal = fmt.Errorf("the exclusion %q is a file of this host that lists paths to keep, and is not read: "+
				"write --exclude-from; to keep only that file, write `%s`, in single quotes for a shell", file, exclude.Escaped(file))
		}
	}
	if len(e.emptyFiles) > 0 {
		refusal = fmt.Errorf("the list %s is empty, and exempts nothing: fill it, or put a comment in it if it is empty on purpose", e.emptyFiles[0])
	}
	if refusal == nil {
		return nil
	}
	if isPreview := s.guard == nil; !isPreview {
		return refusal
	}
	s.warn(fmt.Sprintf("only a preview goes on with this: %v", refusal))
	return nil
}

// isListForTree reports whether a local file has a path that leads into the tree, to something that is not exempt.
func (s *sweep) isListForTree(top wire.Ino, file string) (bool, error) {
	text, err := smallfile.Read(file, maxExclusionsMiB)
	if errors.Is(err, fs.ErrPermission) { // --exclude-from could not read it either
		return false, nil
	}
	for line := range strings.Lines(string(text)) {
		readings := readingsOf(line)
		name := exclude.Bare(readings[len(readings)-1])
		if wildcard := strings.IndexAny(name, `*?[{\`); wildcard >= 0 {
			name = path.Dir(name[:wildcard])
		}
		if name = path.Clean(name); !path.IsAbs(name) || name == "/" || strings.Contains(name, "\x00") {
			continue
		}
		e, err := s.findExempt(top, name)
		if err != nil || e.Exists && e.Place != exclude.Elsewhere && !s.exclude.rules.Covers(e.Below, e.IsDir) {
			return err == nil, err
		}
	}
	return false, err
}

// A route is one way to read a full path: as the names below a directory.
type route struct {
	dir      wire.Ino
	below    []string
	fromRoot []string // the whole path in the file system
}

// routes tries the bases from which treePaths.addTo matches a full path.
func (t treePaths) routes(c *vfs.Call, top wire.Ino, name string) (routes []route) {
	names, resolved := components(name), components(t.resolve(name))
	add := func(names []string, base string, dir wire.Ino, dirFromRoot string) {
		if below, isBelow := cutNames(names, components(base)); isBelow {
			routes = append(routes, route{dir, below, slices.Concat(components(dirFromRoot), below)})
		}
	}
	add(names, t.absolute, top, t.fromRoot)
	add(resolved, t.resolved, top, t.fromRoot)
	if inside := t.inFileSystem(resolved); inside != nil {
		add(inside, c.RootPath, c.Root().Ino, c.RootPath)
	}
	add(names, c.RootPath, c.Root().Ino, c.RootPath)
	add(names, "/", top, t.fromRoot)
	return routes
}

// findExempt prefers an entry of the tree to one elsewhere.
func (s *sweep) findExempt(top wire.Ino, name string) (found exclude.Entry, _ error) {
	t := s.exclude.paths
	names, resolved := components(name), components(t.resolve(name))
	for _, way := range []struct {
		names []string
		top   string
	}{{names, t.absolute}, {resolved, t.resolved}, {names, t.fromRoot}} {
		if rest, leadsToTop := cutNames(components(way.top), way.names); leadsToTop && len(rest) == 0 {
			return exclude.Entry{Exists: true, IsDir: true}, nil
		} else if leadsToTop {
			found = exclude.Entry{Exists: true, IsDir: true, Place: exclude.AboveTree}
		}
	}
	if found.Exists {
		return found, nil
	}
	err := s.session.Do("walk", func(c *vfs.Call) error {
		if t.isOutOfReach(c, name) {
			found.Place = exclude.OutOfReach
		}
		for _, r := range t.routes(c, top, name) {
			e, _, err := entryAt(c, r.dir, r.below)
			if err != nil {
				return err
			}
			if !e.Exists {
				continue
			}
			found = e
			if below, inTree := cutNames(r.fromRoot, components(t.fromRoot)); inTree {
				found.Below = path.Join(below...)
				return nil
			}
			found.Place = exclude.Elsewhere
		}
		return nil
	})
	return found, err
}

func (t treePaths) isOutOfReach(c *vfs.Call, name string) bool {
	names := t.inFileSystem(components(t.resolve(name)))
	if names == nil {
		names = components(name)
	}
	_, inReach := cutNames(names, components(c.RootPath))
	return !inReach && t.fromRoot != ""
}

// listExempt joins the listings of all routes. It adds the names on the way to the tree, which a key may not reach.
func (s *sweep) listExempt(top wire.Ino, dir string) (names []string, _ error) {
	t := s.exclude.paths
	for _, way := range []string{t.absolute, t.resolved, t.fromRoot} {
		if rest, _ := cutNames(components(way), components(dir)); len(rest) > 0 {
			names = append(names, rest[0])
		}
	}
	err := s.session.Do("walk", func(c *vfs.Call) error {
		listed := map[wire.Ino]bool{}
		for _, r := range t.routes(c, top, dir) {
			e, ino, err := entryAt(c, r.dir, r.below)
			if e.IsDir && !listed[ino] {
				listed[ino] = true
				err = c.EachEntry(ino, func(e client.DirEntry) { names = append(names, e.Name) })
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return names, err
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

func cutNames(names, prefix []string) (rest []string, found bool) {
	if len(names) < len(prefix) || !slices.Equal(names[:len(prefix)], prefix) {
		return nil, false
	}
	return names[len(prefix):], true
}

func entryAt(c *vfs.Call, dir wire.Ino, names []string) (found exclude.Entry, ino wire.Ino, _ error) {
	ino = dir
	kind, owner := uint32(syscall.S_IFDIR), uint32(0)
	for _, name := range names {
		if kind != syscall.S_IFDIR {
			return found, 0, nil
		}
		e, err := c.Client.Lookup(c.K, ino, name)
		c.Hold(e)
		if inowalk.Gone(err) || errors.Is(err, syscall.ENAMETOOLONG) {
			return found, 0, nil
		}
		if err != nil {
			return found, 0, err
		}
		ino = e.Ino
		kind, owner = e.Attr.Mode&syscall.S_IFMT, e.Attr.UID
	}
	found = exclude.Entry{Exists: true, IsDir: kind == syscall.S_IFDIR}
	var err error
	if kind == syscall.S_IFLNK {
		found.Trusted = owner == 0
		found.Link, err = c.Client.Readlink(c.K, ino)
	}
	return found, ino, err
}
