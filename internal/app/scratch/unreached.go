package scratch

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/wire"
)

// A path that the key does not reach may lie in another tree, or begin with the mountpoint that this tree has on
// another host. Unless a mount of this host tells which, the run keeps what the second reading names.

func (s *sweep) keepUnreached(top wire.Ino, keyPath string) error {
	e := &s.exclude
	for i, readings := range e.readings {
		pattern := exclude.Bare(readings[len(readings)-1])
		var ends []string
		for _, choice := range exclude.Choices(pattern) {
			more, err := s.endsInTree(top, keyPath, choice)
			if err != nil {
				return fmt.Errorf("look for the exclusion %q: %w", pattern, err)
			}
			ends = append(ends, more...)
		}
		slices.Sort(ends)
		for _, end := range slices.Compact(ends) {
			coversTree, err := e.rules[i].AddPath(end, e.paths.fromRoot)
			if err != nil {
				return err
			}
			if coversTree {
				e.whole = pattern
			}
			s.warn(fmt.Sprintf("kept %q, since the key cannot tell whether the exclusion %q begins with a mountpoint: "+
				"write it from the root of the file system, or give each tree a list of its own", end, pattern))
		}
	}
	return nil
}

// endsInTree returns the readings of an unreached path that may match in the tree, from the root of the file system.
// The mountpoint may show the key's path, the tree, or any directory between them.
func (s *sweep) endsInTree(top wire.Ino, keyPath, pattern string) (ends []string, _ error) {
	names := components(pattern)
	literals := len(names)
	if i := slices.IndexFunc(names, func(name string) bool { return strings.ContainsAny(name, `*?[{\`) }); i >= 0 {
		literals = i
	}
	fixed := "/" + path.Join(names[:literals]...)
	local := localmount.PathInFileSystem(fixed)
	if _, inTree := cutNames(components(local), components(s.exclude.paths.fromRoot)); local != "" && !inTree || !path.IsAbs(pattern) {
		return nil, nil
	}
	if found, err := s.findExempt(top, fixed); err != nil || found.Exists || found.Place != exclude.OutOfReach {
		return nil, err
	}
	tree := components(s.exclude.paths.fromRoot)
	for depth := len(components(keyPath)); depth <= len(tree); depth++ {
		for skipped := 1; skipped <= literals; skipped++ {
			if strings.Trim(path.Join(names[skipped:]...), "/*") == "" { // /home/* is not meant to keep the whole tree
				continue
			}
			mounted := "/" + path.Join(tree[:depth]...)
			found, err := s.findExempt(top, path.Join(mounted, path.Join(names[skipped:literals]...)))
			if err != nil {
				return nil, err
			}
			if found.Exists && found.Place != exclude.Elsewhere {
				ends = append(ends, path.Join(mounted, path.Join(names[skipped:]...)))
			}
		}
	}
	return ends, nil
}
