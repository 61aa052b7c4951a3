package treecopy

import (
	"fmt"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// exclusion is a pattern as in rsync and .gitignore.
type exclusion struct {
	glob     string
	byName   bool // else it matches the path from the root
	onlyDirs bool
}

func parseExclusions(patterns []string) (list []exclusion, _ error) {
	for _, pattern := range patterns {
		var e exclusion
		e.glob, e.onlyDirs = strings.CutSuffix(pattern, "/")
		glob, anchored := strings.CutPrefix(e.glob, "/")
		switch {
		case glob == "" || !doublestar.ValidatePattern(glob):
			return nil, fmt.Errorf("%q is no valid pattern to exclude", pattern)
		case strings.HasPrefix(glob, "./") || strings.Contains(glob, "//"):
			return nil, fmt.Errorf("the pattern %q matches nothing: write /NAME for an entry at the top", pattern)
		case anchored:
			e.glob = glob
		case strings.Contains(glob, "/"):
			e.glob = "**/" + glob
		default:
			e.byName = true
		}
		list = append(list, e)
	}
	return list, nil
}

func (r *run) excludes(d *dir, name string, isDir bool) bool {
	for _, e := range r.exclusions {
		text := name
		if !e.byName {
			text = d.path(name)
		}
		if (isDir || !e.onlyDirs) && doublestar.MatchUnvalidated(e.glob, text) {
			return true
		}
	}
	return false
}
