package exclude

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// These checks are for what need not exist: a name at the top, a choice, and all that follows a wildcard. They
// refuse an exclusion only if the tree shows what its author meant.

var innermostChoice = regexp.MustCompile(`\{([^{}]*)\}`)

// faultOfJoined finds a second path in a pattern, as in A,/B.
func (c *checker) faultOfJoined(pattern string) string {
	depth := 0
	for i := range len(pattern) - 1 {
		switch {
		case pattern[i] == '{':
			depth++
		case pattern[i] == '}':
			depth--
		case depth == 0 && pattern[i+1] == '/' && strings.IndexByte(",;: \t", pattern[i]) >= 0:
			second, _ := splitAtWildcard(pattern[i+1:])
			if second != "/" && c.find(second).Exists && !c.find(path.Clean("/"+pattern[:i+1])).Exists {
				return fmt.Sprintf("the exclusion %q has several paths, and would keep none of them: give %q as an exclusion of its own",
					pattern, pattern[i+1:])
			}
		}
	}
	return ""
}

// faultOfChoices looks in dir for each name that {A,B} in the first of rest stands for.
func (c *checker) faultOfChoices(pattern, dir string, rest []string) string {
	if len(rest) == 0 || !innermostChoice.MatchString(rest[0]) || c.find(path.Join(dir, rest[0])).Exists {
		return ""
	}
	names := choicesOf(rest[0])
	for _, name := range names {
		choice := path.Join(dir, name)
		if !isLiteral(name) || choice == "/" || c.find(choice).Exists {
			continue
		}
		if meant := c.similar(choice, rest[1:], names); meant != "" {
			return misspelt(pattern, choice, meant)
		}
		c.Warn(fmt.Sprintf("a choice in the pattern %q matches nothing, because there is no %q", pattern, choice))
	}
	return ""
}

func choicesOf(name string) (names []string) {
	at := innermostChoice.FindStringSubmatchIndex(name)
	if at == nil {
		return []string{name}
	}
	for choice := range strings.SplitSeq(name[at[2]:at[3]], ",") {
		names = append(names, choicesOf(name[:at[0]]+choice+name[at[1]:])...)
	}
	return names
}

// similar names a directory that a missing one may be a slip for, and in which rest is in danger.
func (c *checker) similar(missing string, rest, except []string) string {
	dir := path.Dir(missing)
	for _, name := range c.list(dir) {
		if !isSlipFor(path.Base(missing), name) || slices.Contains(except, name) {
			continue
		}
		if e := c.find(path.Join(dir, name)); e.IsDir && e.Place != Elsewhere && !c.keeps(e, rest) {
			return name
		}
	}
	return ""
}

func misspelt(pattern, missing, meant string) string {
	if meant == "" {
		return ""
	}
	return fmt.Sprintf("the exclusion %q names %q, which does not exist: did you mean %q? Correct the name, or remove it",
		pattern, missing, meant)
}

// isSlipFor reports whether two names differ in case, in one letter, or in the order of two. Short names and
// numbers are often that close on purpose.
func isSlipFor(a, b string) bool {
	const minLength = 3
	if a == b || min(len(a), len(b)) < minLength {
		return false
	}
	if strings.EqualFold(a, b) {
		return true
	}
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return (swapped || max(len(a), len(b)) == 1) && !strings.ContainsAny(a+b, "0123456789")
}
