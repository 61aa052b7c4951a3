package exclude

import (
	"path"
	"slices"
	"strings"
	"testing"
)

func TestAPatternWithoutAMatchAlsoKeepsDirectoriesOfNearlyItsName(t *testing.T) {
	tree := []string{"ann/", "ann/envs/", "ann/envs/a.db", "ann/notes", "bob/", "bob/data/", "bob/date/", "bob/dat*/", ". keep/", "données/"}
	for pattern, want := range map[string][]string{
		"/*/evns":        {"/*/envs"},
		"/[a-z]*/evns":   {"/[a-z]*/envs"},
		"/*/{evns,data}": {"/*/envs"},
		"/*/evns/**":     {"/*/envs"},
		"evns/***":       {"envs"},
		"**/evns":        {"**/envs"},
		"ann/env/":       {"ann/envs/"},
		"anne/envs":      {"ann/envs"},
		"evns/*.db":      {"envs/*.db"},
		"datx":           {"data", "date"},
		".keep":          {". keep"},
		"donnees":        {"données"},
		"[e]vns":         nil,
		"bob/evns":       nil,
		"ann/note":       nil,
		"data":           nil,
		"*.keep":         nil,
	} {
		rules, err := Parse([]string{pattern})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		if spelling := NewSpelling(rules, "", (*Rule).Add); spelling != nil {
			for _, entry := range tree {
				p := strings.TrimSuffix(entry, "/")
				spelling.Rules.Has(path.Base(p), p != entry, func(string) string { return p })
			}
			corrections, warnings := spelling.Corrections()
			if len(warnings) < len(corrections) {
				t.Errorf("%q has only the warnings %q", pattern, warnings)
			}
			for _, rule := range corrections {
				got = append(got, rule.Text)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q also keeps %q, want %q", pattern, got, want)
		}
	}
}

func TestTheAdvisedEscapeMatchesTheSameEntries(t *testing.T) {
	for _, pattern := range []string{"ann/keep", "ann/keep/", "ann/keep/*", "ann/*/"} {
		rules, err := Parse([]string{Escaped(pattern)})
		if err != nil || Escaped(pattern) == pattern || !rules.Covers("ann/keep/f", false) {
			t.Errorf("%q is escaped as %q: %v", pattern, Escaped(pattern), err)
		}
	}
}
