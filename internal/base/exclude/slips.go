package exclude

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// These checks are for what need not exist: a name at the top, a choice, and all that follows a wildcard. They
// refuse an exclusion only if the tree shows what its author meant.

var (
	innermostChoice = regexp.MustCompile(`\{([^{}]*)\}`)
	escapedByte     = regexp.MustCompile(`\\[\\{},]`)
)

// faultOfJoined finds a second path in a pattern, as in A,/B.
func (c *checker) faultOfJoined(pattern string) string {
	depth := 0
	for i := range len(pattern) - 1 {
		switch {
		case pattern[i] == '{':
			depth++
		case pattern[i] == '}':
			depth--
		case depth == 0 && pattern[i+1] == '/' && strings.IndexByte(",;: \t\n", pattern[i]) >= 0:
			second, _ := splitAtWildcard(pattern[i+1:])
			if second != "/" && c.find(second).Exists && !c.find(path.Clean("/"+pattern[:i+1])).Exists {
				return fmt.Sprintf("the exclusion %q has several paths, and would keep none of them: give %q as an exclusion of its own",
					pattern, pattern[i+1:])
			}
		}
	}
	return ""
}

// faultOfOddName looks up a name with a backslash, or with a brace that is no choice, as in proj{1..9} or ${USER}.
func (c *checker) faultOfOddName(pattern string) string {
	fixed, rest := splitAtWildcard(pattern)
	mayHaveChoice := strings.Contains(pattern, ",") && strings.Contains(pattern, "}")
	if len(rest) == 0 || hasWildcard(rest[0]) || mayHaveChoice || len(namesOf(pattern)) == 1 {
		return ""
	}
	if dir := c.find(fixed); !dir.Exists || dir.Place == Elsewhere {
		return ""
	}
	for _, name := range []string{rest[0], strings.ReplaceAll(rest[0], `\`, ""), Choices(rest[0])[0]} {
		if c.find(path.Join(fixed, name)).Exists {
			return ""
		}
	}
	return fmt.Sprintf("the exclusion %q matches nothing, because %q has no entry %q, and no shell expands it: "+
		"correct the path, or remove the exclusion", pattern, fixed, rest[0])
}

// faultOfChoices judges each path that {A,B} stands for. Some may be missing, unless that looks like a slip.
func (c *checker) faultOfChoices(pattern string, choices []string) string {
	spelt := namesOf(strings.Join(choices, "/"))
	var missing []string
	for _, choice := range choices {
		fixed, rest := splitAtWildcard(choice)
		at, _ := c.nearest(fixed)
		if _, behindLink := c.follow(fixed); at == fixed || behindLink.Exists {
			if fault := c.faultOfPath(choice); fault != "" {
				return fault
			}
			continue
		}
		names := namesOf(strings.TrimPrefix(fixed, at))
		first := path.Join(at, names[0])
		if meant := c.similar(first, append(names[1:], rest...), spelt); meant != "" {
			return misspelt(pattern, first, meant)
		}
		missing = append(missing, choice)
	}
	for _, choice := range missing {
		if len(missing) == len(choices) { // so each is a path like any other
			if fault := c.faultOfPath(choice); fault != "" {
				return fmt.Sprintf("no choice in %q exists, and %s", pattern, fault)
			}
		}
		c.Warn(fmt.Sprintf("the choice %q in the pattern %q matches nothing", choice, pattern))
	}
	return ""
}

// Choices expands each {A,B} of a pattern that Parse has accepted.
func Choices(pattern string) (patterns []string) {
	masked := escapedByte.ReplaceAllString(pattern, "__")
	at := innermostChoice.FindStringSubmatchIndex(masked)
	if at == nil {
		return []string{pattern}
	}
	start := at[2]
	for choice := range strings.SplitSeq(masked[at[2]:at[3]], ",") {
		patterns = append(patterns, Choices(pattern[:at[0]]+pattern[start:start+len(choice)]+pattern[at[1]:])...)
		start += len(choice) + 1
	}
	return patterns
}

// faultOfMatchedLinks refuses a pattern such as /scratch/*/envs if it names, through a link in dir, an entry
// that is in danger.
func (c *checker) faultOfMatchedLinks(pattern, dir string, rest []string) string {
	if len(rest) < 2 || !hasWildcard(rest[0]) || !isLiteral(path.Join(rest[1:]...)) {
		return ""
	}
	first, invalid := Parse([]string{"/" + rest[0]})
	if invalid != nil { // a class or a choice goes on in the next name
		return ""
	}
	for _, name := range c.trustedLinksIn(dir) {
		if !first.Covers(name, true) {
			continue
		}
		link := path.Join(dir, name)
		if target, e := c.follow(path.Join(link, path.Join(rest[1:]...))); e.Exists && c.endangers(e, nil) {
			return linked(pattern, link, target)
		}
	}
	return ""
}

func (c *checker) trustedLinksIn(dir string) []string {
	links, known := c.links[dir]
	if !known {
		links = slices.DeleteFunc(slices.Clone(c.list(dir)), func(name string) bool { return !c.find(path.Join(dir, name)).Trusted })
		c.links[dir] = links
	}
	return links
}

// similar names a directory that a missing one may be a slip for, and in which rest is in danger.
func (c *checker) similar(missing string, rest, except []string) string {
	dir := path.Dir(missing)
	for _, name := range c.list(dir) {
		if !IsSlipFor(path.Base(missing), name) || slices.Contains(except, name) {
			continue
		}
		if e := c.find(path.Join(dir, name)); e.IsDir && c.endangers(e, rest) {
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

// IsSlipFor reports whether two names differ in case, in one letter, or in the order of two. Short names and
// numbers are often that close on purpose.
func IsSlipFor(a, b string) bool {
	const minLength = 3
	if a == b || min(utf8.RuneCountInString(a), utf8.RuneCountInString(b)) < minLength {
		return false
	}
	if strings.EqualFold(a, b) {
		return true
	}
	x, y := []rune(a), []rune(b)
	for len(x) > 0 && len(y) > 0 && x[0] == y[0] {
		x, y = x[1:], y[1:]
	}
	for len(x) > 0 && len(y) > 0 && x[len(x)-1] == y[len(y)-1] {
		x, y = x[:len(x)-1], y[:len(y)-1]
	}
	swapped := len(x) == 2 && len(y) == 2 && x[0] == y[1] && x[1] == y[0]
	return (swapped || max(len(x), len(y)) == 1) && !strings.ContainsAny(string(x)+string(y), "0123456789")
}
