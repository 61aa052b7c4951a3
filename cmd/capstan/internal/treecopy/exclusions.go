package treecopy

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// checkBases refuses an exclusion that begins with a path of the destination. As in rsync, a pattern counts from
// inside that directory, so the entries that were meant to stay would be deleted or overwritten.
func (c *Copy) checkBases() error {
	if len(c.Exclude) == 0 {
		return nil
	}
	fromRoot := localmount.PathInFileSystem(c.Destination)
	for _, text := range c.Exclude {
		pattern := exclude.Bare(text)
		for i := 1; i < len(pattern)-1; i++ {
			above, rest := pattern[:i], pattern[i:]
			if rest[0] == '/' && (above == fromRoot || sameDirectory(above, c.Destination)) && c.misses(pattern, rest) {
				return fmt.Errorf("the exclusion %q begins with the path of the destination, and would not protect anything there: write %q",
					text, rest)
			}
		}
	}
	return nil
}

// misses reports whether a pattern leads nowhere in the destination, although its rest names entries that are in
// danger. A relative pattern may be meant for deeper directories, so for it only a deletion counts.
func (c *Copy) misses(pattern, rest string) bool {
	meant := matchesIn(c.Destination, rest)
	if len(meant) == 0 || len(matchesIn(c.Destination, pattern)) > 0 {
		return false
	}
	inSource := matchesIn(c.Source, rest)
	onlyInDestination := func(name string) bool { return !slices.Contains(inSource, name) }
	return path.IsAbs(pattern) || c.Delete && slices.ContainsFunc(meant, onlyInDestination)
}

// matchesIn lists the paths that a pattern matches from the top of a directory, as far as the shell has its syntax.
func matchesIn(dir, pattern string) []string {
	paths, err := fs.Glob(os.DirFS(dir), strings.Trim(pattern, "/"))
	if err != nil {
		return nil
	}
	return paths
}

func sameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
