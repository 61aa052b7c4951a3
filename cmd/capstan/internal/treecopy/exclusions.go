package treecopy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// checkBases refuses an exclusion that begins with the path of the destination. As in rsync, a pattern counts from
// inside that directory, so the entries that were meant to stay would be deleted.
func (c *Copy) checkBases() error {
	if !c.Delete {
		return nil
	}
	for _, pattern := range c.Exclude {
		if meant := belowDestination(exclude.Bare(pattern), c.Destination); meant != "" {
			return fmt.Errorf("the exclusion %q begins with the path of the destination, and would keep nothing from --delete: write %q",
				pattern, meant)
		}
	}
	return nil
}

// belowDestination returns what follows a local path of the destination in a pattern. It returns "" if there is no
// such path, or if the pattern also leads somewhere from inside the destination.
func belowDestination(pattern, destination string) string {
	for i := 1; i < len(pattern)-1; i++ {
		if pattern[i] != '/' {
			continue
		}
		above, rest := pattern[:i], pattern[i:]
		if sameDirectory(above, destination) && !mayExist(destination, above) && mayExist(destination, rest) {
			return rest
		}
	}
	return ""
}

func sameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// mayExist looks for the names of a pattern that precede its first wildcard.
func mayExist(dir, pattern string) bool {
	if i := strings.IndexAny(pattern, `*?[{\`); i >= 0 {
		pattern = filepath.Dir(pattern[:i] + "x")
	}
	_, err := os.Lstat(dir + "/" + pattern)
	return err == nil
}
