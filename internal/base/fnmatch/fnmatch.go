// Package fnmatch matches names against the patterns of find(1) and the shell, in a UTF-8 locale. Unlike
// package path it knows [!a], []a] and [[:digit:]]. No wildcard matches a slash.
package fnmatch

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Pattern is a compiled pattern.
type Pattern []element

// element accepts one character. nil stands for a star.
type element func(rune) bool

// maxPatternBytes bounds the time of a match, which is the product of both lengths.
const maxPatternBytes = 4096

var errUnfinished = errors.New(`it ends within [...] or after a backslash: write \[ or \\ for the character`)

var classes = map[string]element{
	"alnum":  isAlphanumeric,
	"alpha":  unicode.IsLetter,
	"blank":  func(c rune) bool { return c == ' ' || c == '\t' },
	"cntrl":  unicode.IsControl,
	"digit":  func(c rune) bool { return '0' <= c && c <= '9' },
	"graph":  isVisible,
	"lower":  unicode.IsLower,
	"print":  unicode.IsPrint,
	"punct":  func(c rune) bool { return isVisible(c) && !isAlphanumeric(c) },
	"space":  unicode.IsSpace,
	"upper":  unicode.IsUpper,
	"xdigit": func(c rune) bool { return unicode.Is(unicode.ASCII_Hex_Digit, c) },
}

func isAlphanumeric(c rune) bool { return unicode.IsLetter(c) || unicode.IsDigit(c) }
func isVisible(c rune) bool      { return unicode.IsPrint(c) && c != ' ' }

// Compile refuses a pattern that is too long or unfinished, or names an unknown class.
func Compile(pattern string) (p Pattern, err error) {
	if len(pattern) > maxPatternBytes {
		return nil, fmt.Errorf("it is longer than %d bytes", maxPatternBytes)
	}
	for pattern != "" {
		var next element
		switch pattern[0] {
		case '*':
			pattern = pattern[1:]
		case '?':
			next, pattern = func(c rune) bool { return c != '/' }, pattern[1:]
		case '[':
			next, pattern, err = cutSet(pattern[1:])
		default:
			var literal rune
			literal, pattern, err = cutLiteral(pattern)
			next = func(c rune) bool { return c == literal }
		}
		if err != nil {
			return nil, err
		}
		p = append(p, next)
	}
	return p, nil
}

// Match compiles a pattern and applies it.
func Match(pattern, name string) (bool, error) {
	p, err := Compile(pattern)
	return err == nil && p.Matches(name), err
}

// Matches reports whether the pattern matches all of name.
func (p Pattern) Matches(name string) bool {
	var afterStar Pattern // with starAt, where to try again
	starAt, hasStar := "", false
	for name != "" || len(p) > 0 {
		c, rest := cutRune(name)
		switch {
		case len(p) > 0 && p[0] == nil:
			p = p[1:]
			afterStar, starAt, hasStar = p, name, true
		case len(p) > 0 && name != "" && p[0](c):
			p, name = p[1:], rest
		case hasStar && starAt != "" && starAt[0] != '/':
			_, starAt = cutRune(starAt)
			p, name = afterStar, starAt
		default:
			return false
		}
	}
	return true
}

// cutRune gives each byte that is not UTF-8 a negative number of its own.
func cutRune(text string) (c rune, rest string) {
	c, size := utf8.DecodeRuneInString(text)
	if c == utf8.RuneError && size == 1 {
		c = -rune(text[0])
	}
	return c, text[size:]
}

func cutLiteral(text string) (c rune, rest string, _ error) {
	text = strings.TrimPrefix(text, `\`)
	if text == "" {
		return 0, "", errUnfinished
	}
	c, rest = cutRune(text)
	return c, rest, nil
}

// cutSet takes what follows a "[".
func cutSet(text string) (_ element, rest string, err error) {
	negated := strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^")
	if negated {
		text = text[1:]
	}
	var members []element
	for members == nil || !strings.HasPrefix(text, "]") {
		var member element
		if member, text, err = cutMember(text); err != nil {
			return nil, "", err
		}
		members = append(members, member)
	}
	return func(c rune) bool {
		for _, accepts := range members {
			if accepts(c) {
				return !negated && c != '/'
			}
		}
		return negated && c != '/'
	}, text[1:], nil
}

// cutMember takes a character, a range or a class such as [:digit:].
func cutMember(text string) (_ element, rest string, _ error) {
	if inner, opens := strings.CutPrefix(text, "[:"); opens {
		if name, rest, closed := strings.Cut(inner, ":]"); closed {
			if classes[name] == nil {
				return nil, "", fmt.Errorf("%q is no class of characters", name)
			}
			return classes[name], rest, nil
		}
	}
	low, rest, err := cutLiteral(text)
	high := low
	if err == nil && strings.HasPrefix(rest, "-") && !strings.HasPrefix(rest, "-]") {
		high, rest, err = cutLiteral(rest[1:])
	}
	return func(c rune) bool { return low <= c && c <= high }, rest, err
}
