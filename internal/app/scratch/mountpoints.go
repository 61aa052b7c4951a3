package scratch

import (
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/wire"
)

// An exclusion that is written as on a mount can never match a tree whose path counts from the root of the file
// system. A server does not know where its clients mount. So a pattern is suspect if its first names lead nowhere,
// and the run stops at an entry that only the rest of such a pattern matches.

// maxMountpointDepth limits the names that are tried as a mountpoint.
const maxMountpointDepth = 4

// A suspect is a pattern without its first names.
type suspect struct {
	pattern, mountpoint string
	rest                exclude.List
}

func (s suspect) refusal() error {
	return fmt.Errorf("the exclusion %q can never match, because with --direct it counts from the root of the "+
		"file system: leave out the mountpoint %q", s.pattern, s.mountpoint)
}

// splitsOf returns the ways to read a full pattern as a mountpoint and a path.
func splitsOf(pattern string) (splits [][2]string) {
	pattern = exclude.Bare(pattern)
	if !path.IsAbs(pattern) {
		return nil
	}
	names := components(pattern)
	for n := 1; n < len(names) && n <= maxMountpointDepth && !strings.ContainsAny(names[n-1], `*?[\`); n++ {
		if strings.Trim(names[n], "*") != "" { // that would match in every tree
			splits = append(splits, [2]string{"/" + path.Join(names[:n]...), "/" + path.Join(names[n:]...)})
		}
	}
	return splits
}

// findSuspects fails at once if a suspect would cover the whole tree.
func (s *sweep) findSuspects(c *vfs.Call, tree Tree, top wire.Ino) error {
	if tree.cluster != "" || s.exclude.whole != "" {
		return nil
	}
	treePath := path.Clean("/" + tree.Path)
	known := map[string]bool{}
	var budget exclude.Budget
	for _, pattern := range s.exclude.patterns {
		for _, split := range splitsOf(pattern) {
			point, rest := split[0], split[1]
			if _, asked := known[point]; !asked {
				exists, err := leadsSomewhere(c, top, point)
				if err != nil {
					return err
				}
				known[point] = exists
			}
			// Most paths match something in the root, so the mountpoint must be likely there.
			if known[point] || treePath == "/" && !beginsOnThisHost(point) || budget.Take(rest) != nil {
				continue
			}
			found := suspect{pattern, point, exclude.List{{Text: pattern}}}
			coversTree, err := found.rest[0].AddPath(rest, treePath)
			switch {
			case err != nil:
				return err
			case coversTree && beginsOnThisHost(point):
				return found.refusal()
			case !coversTree:
				s.suspects = append(s.suspects, found)
			}
		}
	}
	return nil
}

func beginsOnThisHost(point string) bool {
	_, err := os.Lstat("/" + components(point)[0])
	return err == nil
}

// leadsSomewhere reports whether a path exists in the tree, or begins with an entry of the root. The pattern may
// then count from the tree, or be meant for another tree.
func leadsSomewhere(c *vfs.Call, top wire.Ino, dir string) (bool, error) {
	names := components(dir)
	inTree, treeErr := hasPath(c, top, names)
	inRoot, rootErr := hasPath(c, c.Root().Ino, names[:1])
	return inTree || inRoot, errors.Join(treeErr, rootErr)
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

// checkSuspects takes an entry that no exclusion matches.
func (s *sweep) checkSuspects(name string, isDir bool, pathOf func(string) string) error {
	for _, suspect := range s.suspects {
		if suspect.rest.Has(name, isDir, pathOf) {
			return suspect.refusal()
		}
	}
	return nil
}
