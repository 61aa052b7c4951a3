package doctest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	ruleID = regexp.MustCompile(`\b((?:[A-Z]|ES|SO|TR|XP)\d\d?s?|Q-[a-z]|ES|FW|LS|WA)\b`)
	// A bare number counts as a section where it stands alone in parentheses or opens the comment.
	sectionID = regexp.MustCompile(`(?:§|\bsection |\breference )(\d+(?:\.\d+)?)|(?:^|\()([1-5]\.\d\d?)[):,]`)
	boldID    = regexp.MustCompile(`\*\*§?([\w.-]+)\*\*`)
	headingID = regexp.MustCompile(`(?m)^#+ .*\(§([\d.]+)\)$`)
)

// notRules look like ids and are none.
var notRules = []string{"4.18"} // a Linux version

func citations(text string) (ids []string) {
	for line := range strings.Lines(text) {
		c, ok := strings.CutPrefix(line, "# ")
		if !ok {
			_, c, _ = strings.Cut(line, "// ")
		}
		if !strings.ContainsAny(c, "0123456789QSW") { // in every id; the patterns are slow
			continue
		}
		ids = append(ids, captures(ruleID, c)...)
		for _, m := range sectionID.FindAllStringSubmatch(c, -1) {
			ids = append(ids, m[1]+m[2])
		}
	}
	return ids
}

// rulePages names the pages whose ids a file may cite. Ids such as R1 and M1 exist in more than
// one rule set, so a definition on another page does not count.
func rulePages(file string) []string {
	switch dir, _, _ := strings.Cut(file, "/"); {
	case dir == "osd" || dir == "objecter" || strings.HasPrefix(file, "sim/osdsim"):
		return []string{"replication", "store"}
	case dir == "locker" || dir == "caps":
		return []string{"locks", "caps", "recovery", "ranks"}
	}
	return nil // any
}

func TestCitedRulesAreDefined(t *testing.T) {
	definedIn := map[string][]string{}
	for _, p := range manual(t) {
		if name, ok := strings.CutPrefix(p.Path, "docs/internals/"); ok {
			for _, id := range append(captures(boldID, p.Prose()), captures(headingID, p.Prose())...) {
				definedIn[id] = append(definedIn[id], strings.TrimSuffix(name, ".md"))
			}
		}
	}
	for file, text := range sources(t) {
		allowed := rulePages(file)
		applies := func(page string) bool { return allowed == nil || slices.Contains(allowed, page) }
		for _, id := range citations(text) {
			if !slices.ContainsFunc(definedIn[id], applies) && !slices.Contains(notRules, id) {
				t.Errorf("%s cites %s: define it as **%[2]s** under docs/internals %v", file, id, allowed)
			}
		}
	}
}

func TestCitationsAreRecognized(t *testing.T) {
	got := citations("x := R3 // ES7, Q-e and LS (4.13); see §6.3, for 1.5 s\n# 4.7: B5")
	if want := []string{"ES7", "Q-e", "LS", "4.13", "6.3", "B5", "4.7"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
