package exclude

import (
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// formerPattern is a pattern as version 0.4.0 read it. Unlike in rsync, {a,b} is a choice, /** may
// stand for nothing, a backslash always escapes, and ? matches a character rather than a byte.
type formerPattern struct {
	glob     string
	prefix   string // is put before each path
	byName   bool   // else it matches the path from the root
	onlyDirs bool
}

func parseFormer(text string) (p formerPattern, valid bool) {
	p.glob, p.onlyDirs = strings.CutSuffix(text, "/")
	glob, anchored := strings.CutPrefix(p.glob, "/")
	switch {
	case anchored:
		p.glob = glob
	case strings.Contains(glob, "/"):
		p.glob = "**/" + glob
	default:
		p.byName = true
	}
	return p, doublestar.ValidatePattern(glob)
}

func (p formerPattern) matches(name, path string, isDir bool) bool {
	if p.byName {
		path = name
	}
	return (isDir || !p.onlyDirs) && doublestar.MatchUnvalidated(p.glob, p.prefix+path)
}
