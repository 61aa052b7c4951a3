package scratch

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/wire"
)

// An exclusion that is written as on a mount can never match a tree whose path counts from the root of the file
// system. A server does not know where its clients mount. So a pattern is suspect if its first names lead nowhere,
// and an entry that only the rest of such a pattern matches is never taken. The run stops there if the pattern is
// likely to be a slip. Otherwise the pattern may just be out of date, and the run goes on with a warning.

// maxMountpointDepth limits the names that are tried as a mountpoint.
const maxMountpointDepth = 4

// A suspect is a pattern without its first names.
type suspect struct {
	pattern, mountpoint string
	rest                exclude.List
	likely              bool
	warned              atomic.Bool
}

func (s *suspect) refusal() error {
	return fmt.Errorf("the exclusion %q can never match, because with --direct it counts from the root of the "+
		"file system: leave out the mountpoint %q", s.pattern, s.mountpoint)
}

const wildcards = `*?[\`

// A split reads a full pattern as a mountpoint and a path.
type split struct{ point, rest []string }

func splitsOf(pattern string) (splits []split) {
	pattern = exclude.Bare(pattern)
	if !path.IsAbs(pattern) {
		return nil
	}
	names := components(pattern)
	for n := 1; n < len(names) && n <= maxMountpointDepth && !strings.ContainsAny(names[n-1], wildcards); n++ {
		if strings.Trim(path.Join(names[n:]...), "*/") != "" { // that would match in every tree
			splits = append(splits, split{names[:n], names[n:]})
		}
	}
	return splits
}

func (x split) beginsOnThisHost() bool {
	_, err := os.Lstat("/" + x.point[0])
	return err == nil
}

// isSpecific reports whether the rest is unlikely to match by chance.
func (x split) isSpecific() bool {
	return len(x.rest) > 1 && !strings.ContainsAny(x.rest[0], wildcards)
}

// findSuspects fails at once if a suspect would cover the whole tree.
func (s *sweep) findSuspects(c *vfs.Call, tree Tree, top wire.Ino) error {
	if tree.cluster != "" || s.exclude.whole != "" {
		return nil
	}
	search := suspectSearch{call: c, top: top, treePath: path.Clean("/" + tree.Path), exists: map[place]bool{},
		tried: map[reading]bool{}}
	for _, pattern := range s.exclude.patterns {
		for _, x := range splitsOf(pattern) {
			if err := search.examine(pattern, x); err != nil {
				return err
			}
		}
	}
	s.suspects = search.found
	return nil
}

// A place is a path below a directory.
type place struct {
	dir  wire.Ino
	path string
}

// A reading is what makes two suspects act alike.
type reading struct {
	top, rest string
	likely    bool
}

type suspectSearch struct {
	call     *vfs.Call
	top      wire.Ino
	treePath string
	exists   map[place]bool
	tried    map[reading]bool
	budget   exclude.Budget
	found    []*suspect
}

func (s *suspectSearch) has(dir wire.Ino, names []string) (exists bool, err error) {
	at := place{dir, path.Join(names...)}
	exists, known := s.exists[at]
	if !known {
		exists, err = hasPath(s.call, dir, names)
		s.exists[at] = exists
	}
	return exists, err
}

// examine takes a split for a suspect unless the pattern may count from the tree, or be meant for another tree.
func (s *suspectSearch) examine(pattern string, x split) error {
	// Any directory may have the name of the mountpoint, so its next name must exist too.
	beginning := x.point
	if x.isSpecific() {
		beginning = append(slices.Clone(x.point), x.rest[0])
	}
	root := s.call.Root().Ino
	inTree, treeErr := s.has(s.top, beginning)
	inRoot, rootErr := s.has(root, beginning)
	pointInRoot, pointErr := s.has(root, x.point)
	firstInTree, firstTreeErr := s.has(s.top, x.point[:1])
	firstInRoot, firstRootErr := s.has(root, x.point[:1])
	if err := errors.Join(treeErr, rootErr, pointErr, firstTreeErr, firstRootErr); err != nil || inTree || inRoot {
		return err
	}
	onHost := x.beginsOnThisHost()
	likely := !pointInRoot && (x.isSpecific() || onHost && !firstInRoot)
	// In the root, and after a wildcard, most paths match something.
	telling := s.treePath != "/" && !firstInRoot && strings.Trim(x.rest[0], "*") != ""
	covers, err := s.add(pattern, x, s.treePath, likely || telling)
	if covers != nil && (likely || x.isSpecific()) {
		return covers.refusal()
	}
	if err != nil || s.treePath == "/" {
		return err
	}
	_, err = s.add(pattern, x, "/", onHost && x.isSpecific() && !firstInTree && !firstInRoot) // the clients may mount the tree itself
	return err
}

// add makes a suspect for clients whose mount shows the tree at top. It returns one that would cover the whole tree.
func (s *suspectSearch) add(pattern string, x split, top string, likely bool) (coversTree *suspect, _ error) {
	mountRoot := s.call.Root().Ino
	if top == "/" {
		mountRoot = s.top
	}
	if !strings.ContainsAny(x.rest[0], wildcards+"{") {
		if exists, err := s.has(mountRoot, x.rest[:1]); err != nil || !exists {
			return nil, err
		}
	}
	rest := "/" + path.Join(x.rest...)
	key := reading{top: top, rest: rest, likely: likely}
	if s.tried[key] {
		return nil, nil
	}
	if err := s.budget.Take(rest); err != nil {
		return nil, fmt.Errorf("too many exclusions lead nowhere, such as %q: leave out their mountpoint, or remove those that "+
			"are out of date", pattern)
	}
	found := &suspect{pattern: pattern, mountpoint: "/" + path.Join(x.point...), rest: exclude.List{{Text: pattern}}, likely: likely}
	if covers, err := found.rest[0].AddPath(rest, top); covers || err != nil {
		return found, err
	}
	s.tried[key] = true
	s.found = append(s.found, found)
	return nil, nil
}

func hasPath(c *vfs.Call, dir wire.Ino, names []string) (bool, error) {
	for _, name := range names {
		e, err := c.Client.Lookup(c.K, dir, name)
		c.Hold(e)
		if inowalk.Gone(err) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ENAMETOOLONG) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		dir = e.Ino
	}
	return true, nil
}

// isSuspected takes an entry that no exclusion matches, and reports whether it must stay all the same.
func (s *sweep) isSuspected(name string, isDir bool, pathOf func(string) string) (stays bool) {
	for _, suspect := range s.suspects {
		if !suspect.rest.Has(name, isDir, pathOf) {
			continue
		}
		stays = true
		if suspect.likely {
			s.stop(suspect.refusal())
		} else if !suspect.warned.Swap(true) {
			s.warn(fmt.Sprintf("kept %q and all else that the exclusion %q matches if %q is a mountpoint: leave out the mountpoint, "+
				"or remove the exclusion", pathOf(name), suspect.pattern, suspect.mountpoint))
		}
	}
	return stays
}

// refuseListsAsPatterns stops at an --exclude that was meant as --exclude-from. It names a local file, and nothing
// in the file system.
func (s *sweep) refuseListsAsPatterns(c *vfs.Call, top wire.Ino) error {
	for _, pattern := range s.exclude.arguments {
		info, err := os.Stat(pattern)
		if err != nil || !info.Mode().IsRegular() || !path.IsAbs(pattern) || localmount.PathInFileSystem(path.Dir(pattern)) != "" {
			continue
		}
		inTree, treeErr := hasPath(c, top, components(pattern))
		inRoot, rootErr := hasPath(c, c.Root().Ino, components(pattern))
		if err := errors.Join(treeErr, rootErr); err != nil {
			return err
		}
		if !inTree && !inRoot && !strings.HasPrefix(pattern, s.exclude.top+"/") {
			return fmt.Errorf("the exclusion %q is a file of this host, and matches nothing: to read patterns from it, write --exclude-from",
				pattern)
		}
	}
	return nil
}
