package exclude

import (
	"regexp"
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

var slashBesideChoice = regexp.MustCompile(`[{,]/|/[,}]`)

// WithChoices returns a pattern, followed by the choices that a formerPattern would miss. A slash at either end of a
// pattern has a meaning of its own, which {/a,/b} and {a/,b/} get only once they are expanded, as by a shell. A
// choice that can never match is there too, so that Add refuses it.
func WithChoices(pattern string) []string {
	patterns := []string{pattern}
	bare := Bare(pattern)
	if combinations(bare) == 1 || checkCost(bare) != nil {
		return patterns
	}
	mayMoveEnds := slashBesideChoice.MatchString(bare) // an empty choice does not count
	for _, choice := range Choices(bare) {
		sameEnds := strings.HasPrefix(choice, "/") == strings.HasPrefix(bare, "/") &&
			strings.HasSuffix(choice, "/") == strings.HasSuffix(bare, "/")
		if choice != "" && (mayMoveEnds && !sameEnds || checkForm("- "+choice) != nil) {
			patterns = append(patterns, choice)
		}
	}
	return patterns
}
