package churn

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// example is a finding that a signature accepts, and changes to it that make it another fault.
type example struct {
	finding
	others []func(*finding)
}

var examples = map[string]example{}

func TestSignaturesAcceptTheirFaultAndNoSimilarOne(t *testing.T) {
	for _, known := range knownFailures {
		e := examples[known.name]
		if got := knownAs(e.finding); got != known.name || len(e.others) == 0 {
			t.Errorf("the example of %s is known as %q, and has %d counterexamples", known.name, got, len(e.others))
		}
		for _, change := range append(e.others, func(f *finding) { f.rule = sameTree }) {
			other := e.finding
			change(&other)
			if name := knownAs(other); name != "" {
				t.Errorf("%s hides another fault:\n%v", name, other)
			}
		}
	}
	if len(examples) > len(knownFailures) {
		t.Error("an example belongs to no known failure")
	}
}

func TestAKnownFailureHidesNoFindingBesideIt(t *testing.T) {
	w := &world{t: t}
	defer func(list []knownFailure) { knownFailures = list }(knownFailures)
	knownFailures = []knownFailure{{"sample", onlyVictims, func(f finding) bool { return f.says("sample") }}}
	known, unknown := finding{rule: onlyVictims, text: "sample"}, finding{rule: sameTree}
	if err := w.judge(known); err != nil {
		t.Errorf("alone: %v", err)
	}
	if w.judge(known, unknown, known) == nil || w.met.count(knownFailures[0].name) != 2 {
		t.Errorf("the unknown finding passed, or the count is wrong: %v", &w.met)
	}
}

func TestTheChangelogListsTheKnownFailures(t *testing.T) {
	page, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed, known []string
	for _, row := range regexp.MustCompile(`<!-- churn: ([a-z-]+) -->`).FindAllSubmatch(page, -1) {
		listed = append(listed, string(row[1]))
	}
	for _, k := range knownFailures {
		known = append(known, k.name)
	}
	if !slices.Equal(listed, known) {
		t.Errorf("the changelog lists %q, want %q", listed, known)
	}
}
