package doctest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const idPattern = `(?:[A-Z]|ES|SO|TR|XP)\d\d?s?|Q-[a-z]|X-\d|ES|FW|LS|WA`

var (
	ruleID = regexp.MustCompile(`\b(` + idPattern + `)\b`)
	// A message cites a rule at its start or end.
	messageID = regexp.MustCompile(`"(` + idPattern + `): |\((` + idPattern + `)\)"|§(\d+(?:\.\d+)?)`)
	sectionID = regexp.MustCompile(`(?:§|\b[Ss]ections? |\breference )(\d+(?:\.\d+)?)` +
		`(?:(?:–| and )(\d+(?:\.\d+)?))?|(?:^|\()([1-5]\.\d\d?)[):,]`)
	// In metadata code any number such as 4.7 is a section, unless it is a version or a quantity.
	bareSection = regexp.MustCompile(`(?:^|[ (])([1-5]\.[1-9]\d?)(?:[\s):,;]|\.\s|\.?$)`)
	notSection  = regexp.MustCompile(`(?i)\b(linux|kernels?|before|since|go|pg) [\d.]+|` +
		`[\d.]+ (%|([mµn]?s|[kmg]i?b|times)\b)`)
	boldID    = regexp.MustCompile(`\*\*§?([\w.-]+)\*\*`)
	headingID = regexp.MustCompile(`(?m)^#+ .*\(§([\d.]+)\)$`)
)

// notRules look like ids and are none.
var notRules = []string{"4.18", "J2"} // a Linux version; a journal write in a trace

// groups returns the non-empty groups of every match.
func groups(re *regexp.Regexp, text string) (found []string) {
	for _, m := range re.FindAllStringSubmatch(text, -1) {
		found = append(found, slices.DeleteFunc(m[1:], func(g string) bool { return g == "" })...)
	}
	return found
}

// citations returns the sorted ids and sections that a file's comments and messages cite.
func citations(file, text string) (ids []string) {
	dir, _, _ := strings.Cut(file, "/")
	metadata := slices.Contains([]string{"caps", "client", "locker", "mds", "wire"}, dir)
	for line := range strings.Lines(text) {
		code, comment, _ := strings.Cut(line, "//")
		if c, ok := strings.CutPrefix(line, "# "); ok {
			code, comment = "", c
		}
		if strings.Contains(code, `"`) {
			ids = append(ids, groups(messageID, code)...)
		}
		if !strings.ContainsAny(comment, "0123456789QSW") { // in every id; the patterns are slow
			continue
		}
		comment = strings.TrimSpace(comment)
		ids = append(ids, groups(ruleID, comment)...)
		ids = append(ids, groups(sectionID, comment)...)
		if metadata {
			ids = append(ids, groups(bareSection, notSection.ReplaceAllString(comment, ""))...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// rulePages names the pages whose ids a file may cite. Ids such as R1 and M1 exist in more than
// one rule set, so a definition on another page does not count.
func rulePages(file string) []string {
	switch dir, _, _ := strings.Cut(file, "/"); {
	case dir == "osd" || dir == "objecter" || strings.HasPrefix(file, "sim/osdsim"):
		return []string{"replication", "store"}
	case dir == "locker" || dir == "caps":
		return []string{"locks", "caps", "recovery", "ranks"}
	case dir == "mon":
		return []string{"replication", "recovery"}
	case dir == "mds" || dir == "client" || dir == "fuse":
		return []string{"locks", "caps", "recovery", "ranks", "data", "kernel"}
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
		for _, id := range citations(file, text) {
			if !slices.ContainsFunc(definedIn[id], applies) && !slices.Contains(notRules, id) {
				t.Errorf("%s cites %s: define it as **%[2]s** under docs/internals %v", file, id, allowed)
			}
		}
	}
}

func TestCitationsAreRecognized(t *testing.T) {
	for text, want := range map[string]string{
		"x := R3 // ES7, Q-e and LS (4.13)":        "4.13 ES7 LS Q-e",
		"# 4.7: B5":                                "4.7 B5",
		"//\tX-1, sections 6 and 7, §2.2–2.7":      "2.2 2.7 6 7 X-1",
		"// 4.6 counts none; step 4 of 4.5.":       "4.5 4.6",
		"// for 1.5 s on kernels before 5.13":      "",
		`f("I1: lost", "stays (M3)", "DESIGN §1")`: "1 I1 M3",
	} {
		if got := strings.Join(citations("mds/a.go", text), " "); got != want {
			t.Errorf("%q cites %q, want %q", text, got, want)
		}
	}
}
