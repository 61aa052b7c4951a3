package exclude

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

var namedClass = regexp.MustCompile(`^\[:[^\]]*:\]`)

// glob is a pattern as rsync reads it. See "Pattern matching rules" in rsync(1).
type glob struct {
	expr     *regexp.Regexp // for widened text; nil if there is no wildcard
	literal  string         // which is then the pattern
	prefix   string         // is put before each path
	names    int            // how many of a path's last names it matches; 0: the whole path
	onlyDirs bool
	withDir  bool // DIR/*** matches DIR too
}

func compile(pattern string) (g glob, _ error) {
	if err := checkCost(pattern); err != nil {
		return g, err
	}
	pattern, g.onlyDirs = strings.CutSuffix(pattern, "/")
	g.withDir = strings.HasSuffix(pattern, "***")
	pattern, anchored := strings.CutPrefix(pattern, "/")
	start := "^"
	switch {
	case anchored:
	case strings.HasPrefix(pattern, "**"):
		g.prefix = "/"
	case strings.Contains(pattern, "**"):
		start = "(?:^|/)"
	default:
		g.names = strings.Count(pattern, "/") + 1
	}
	if !hasWildcard(pattern) { // then a backslash is an ordinary character
		g.literal = pattern
		return g, nil
	}
	expr, err := translate(pattern)
	if err != nil {
		return g, err
	}
	g.expr, err = regexp.Compile("(?s)" + start + expr + "$")
	return g, err
}

// withPlainBrackets returns the reading of a pattern in which run[1] is a name, if it has one. A path that is pasted
// from a listing has no escapes.
func withPlainBrackets(pattern string) []glob {
	if !strings.Contains(pattern, "[") || strings.Contains(pattern, `\`) {
		return nil
	}
	g, err := compile(strings.ReplaceAll(pattern, "[", `\[`))
	if err != nil { // the escapes have made it longer than any path
		return nil
	}
	return []glob{g}
}

func (g glob) matches(path string, isDir bool) bool {
	if g.onlyDirs && !isDir {
		return false
	}
	if g.names > 0 {
		slash := len(path)
		for range g.names {
			if slash < 0 {
				return false
			}
			slash = strings.LastIndexByte(path[:slash], '/')
		}
		path = path[slash+1:]
	}
	if g.expr == nil {
		return strings.HasPrefix(g.literal, g.prefix) && g.literal[len(g.prefix):] == path
	}
	if g.withDir && isDir {
		path += "/"
	}
	return g.expr.MatchString(widen(g.prefix + path))
}

// widen makes a character of each byte, because rsync matches bytes and names need not be UTF-8.
func widen(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return text
	}
	runes := make([]rune, len(text))
	for i := range runes {
		runes[i] = rune(text[i])
	}
	return string(runes)
}

// translate turns wildcards into a regular expression.
func translate(pattern string) (string, error) {
	var expr strings.Builder
	for pattern != "" {
		var part string
		var err error
		switch {
		case strings.HasPrefix(pattern, "**"):
			part, pattern = ".*", strings.TrimLeft(pattern, "*")
		case pattern[0] == '*':
			part, pattern = "[^/]*", pattern[1:]
		case pattern[0] == '?':
			part, pattern = "[^/]", pattern[1:]
		case pattern[0] == '[':
			part, pattern, err = cutClass(pattern[1:])
		default:
			var c byte
			c, pattern, err = cutByte(pattern)
			part = fmt.Sprintf(`\x%02x`, c)
		}
		if err != nil {
			return "", err
		}
		expr.WriteString(part)
	}
	return expr.String(), nil
}

// cutByte takes one byte, which may be escaped.
func cutByte(text string) (c byte, rest string, _ error) {
	text = strings.TrimPrefix(text, `\`)
	if text == "" {
		return 0, "", errors.New(`it ends within [...] or after a backslash: write \[ or \\ for the character`)
	}
	return text[0], text[1:], nil
}

// cutClass translates what follows a "[". No class matches a slash.
func cutClass(text string) (expr, rest string, err error) {
	negated := strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^")
	if negated {
		text = text[1:]
	}
	var members [256]bool
	for first := true; first || !strings.HasPrefix(text, "]"); first = false {
		if text, err = cutMembers(text, &members); err != nil {
			return "", "", err
		}
	}
	var class []byte
	accepts := func(c int) bool { return c < len(members) && members[c] != negated && c != '/' }
	for c := 0; c < len(members); c++ {
		if !accepts(c) {
			continue
		}
		low := c
		for accepts(c + 1) {
			c++
		}
		class = fmt.Appendf(class, `\x%02x-\x%02x`, low, c)
	}
	if class == nil {
		return "", "", errors.New("its [...] matches nothing")
	}
	return "[" + string(class) + "]", text[1:], nil
}

// cutMembers takes a byte, a range or a name such as [:digit:].
func cutMembers(text string, members *[256]bool) (rest string, _ error) {
	if name := namedClass.FindString(text); name != "" {
		class, err := regexp.Compile("[" + name + "]")
		if err != nil {
			return "", fmt.Errorf("%q is no class of characters", name)
		}
		for c := range members {
			members[c] = members[c] || class.MatchString(string(rune(c)))
		}
		return text[len(name):], nil
	}
	low, text, err := cutByte(text)
	if err != nil {
		return "", err
	}
	members[low] = true
	if !strings.HasPrefix(text, "-") || strings.HasPrefix(text, "-]") {
		return text, nil
	}
	high, text, err := cutByte(text[1:])
	for c := int(low); c <= int(high); c++ {
		members[c] = true
	}
	return text, err
}
