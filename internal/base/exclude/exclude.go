// Package exclude matches the entries of a tree against patterns as in rsync and .gitignore.
package exclude

import (
	"fmt"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// List is a set of patterns. The zero value excludes nothing.
type List []pattern

type pattern struct {
	glob     string
	byName   bool // else it matches the path from the root
	onlyDirs bool
}

// Parse refuses a pattern that could never match.
func Parse(patterns []string) (list List, _ error) {
	for _, text := range patterns {
		var p pattern
		p.glob, p.onlyDirs = strings.CutSuffix(text, "/")
		glob, anchored := strings.CutPrefix(p.glob, "/")
		switch {
		case glob == "" || !doublestar.ValidatePattern(glob):
			return nil, fmt.Errorf("%q is no valid pattern to exclude", text)
		case strings.HasPrefix(glob, "./") || strings.Contains(glob, "//"):
			return nil, fmt.Errorf("the pattern %q matches nothing: write /NAME for an entry at the top", text)
		case anchored:
			p.glob = glob
		case strings.Contains(glob, "/"):
			p.glob = "**/" + glob
		default:
			p.byName = true
		}
		list = append(list, p)
	}
	return list, nil
}

// Has reports whether an entry is excluded. path gives its path from the root, if a pattern needs that.
func (l List) Has(name string, isDir bool, path func(name string) string) bool {
	for _, p := range l {
		text := name
		if !p.byName {
			text = path(name)
		}
		if (isDir || !p.onlyDirs) && doublestar.MatchUnvalidated(p.glob, text) {
			return true
		}
	}
	return false
}
