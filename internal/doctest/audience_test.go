package doctest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// misplaced is text that a page for users must not show, with the pages that are about it.
var misplaced = []struct {
	found  func(line string) bool
	advice string
	except []string
}{
	{namesCommit, "name a release by its version, not by its commit", nil},
	{regexp.MustCompile(`§|[(\[](?:` + idPattern + `)\b`).MatchString,
		"rule ids belong under docs/internals", []string{"docs/reference/lock-tables.md"}},
	{regexp.MustCompile(`\b0\.[1-3]\.0\b`).MatchString,
		"older releases belong in the changelog or docs/guides/upgrading.md", []string{"docs/guides/upgrading.md"}},
	{regexp.MustCompile(`\bdev (?:kill|down)\b|^\$ capstan dev up`).MatchString,
		"show a real cluster's commands, and stage the test in a <!-- $ comment -->",
		[]string{"README.md", "docs/guides/conformance.md", "docs/reference/cli.md"}},
}

var shortHash = regexp.MustCompile(`\b[0-9a-f]{7}\b`)

// namesCommit ignores numbers and words, which have only digits or only letters.
func namesCommit(line string) bool {
	return slices.ContainsFunc(shortHash.FindAllString(line, -1), func(word string) bool {
		return strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789")
	})
}

// adviceFor returns what is wrong with a line of a page for users.
func adviceFor(page, line string) (advice []string) {
	for _, m := range misplaced {
		if m.found(line) && !slices.Contains(m.except, page) {
			advice = append(advice, m.advice)
		}
	}
	return advice
}

func TestPagesForUsersShowNoInternals(t *testing.T) {
	for _, p := range manual(t) {
		if p.Path != "README.md" && !strings.HasPrefix(p.Path, "docs/guides/") &&
			!strings.HasPrefix(p.Path, "docs/reference/") {
			continue
		}
		for _, l := range p.Lines {
			if advice := adviceFor(p.Path, l.Text); advice != nil && !l.Hidden {
				t.Errorf("%s:%d: %s", p.Path, l.Number, strings.Join(advice, "; "))
			}
		}
	}
}

func TestInternalsAreRecognized(t *testing.T) {
	for line, want := range map[string]int{
		"Never let release c03c92e hold a rank.":             1,
		"until it is stat'ed (P6), or [P4](kernel.md)":       1,
		"A mount of 0.2.0 (a594c16) ignores it.":             2,
		"$ capstan dev kill --dir /var/tmp/capstan osd.1":    1,
		"Version 0.4.0 effaced 1048576 bytes of PG 2.7 (OK)": 0,
	} {
		if got := adviceFor("docs/guides/disks.md", line); len(got) != want {
			t.Errorf("%q: got %q, want %d findings", line, got, want)
		}
	}
}
