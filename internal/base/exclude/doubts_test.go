package exclude

import (
	"os"
	"path"
	"strconv"
	"strings"
	"testing"
)

// try walks some paths, and returns the verdict.
func try(t *testing.T, pattern string, paths ...string) error {
	t.Helper()
	rules, err := Parse([]string{pattern})
	if err != nil {
		t.Fatal(err)
	}
	trial := NewTrial(rules, (*Rule).Add)
	if trial == nil {
		return nil
	}
	for _, p := range paths {
		if trial.Rules.Has(path.Base(p), false, func(string) string { return p }) != rules.Covers(p, false) {
			t.Errorf("%q: the trial does not exclude the same as the rule, for %s", pattern, p)
		}
	}
	return trial.Verdict()
}

func TestOnlyTheTreeRefusesADoubtfulExclusion(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"keep.list": "# ticket 1\nann/envs  # ticket 2\n", ".env": "KEY=value\n"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	tree := []string{"ann/envs", "ann/a.keep", "bob/photo.png", "bob/rcs,v", "v"}
	for pattern, advice := range map[string]string{
		"envs,*.gone":           "of its own",
		"*.gone,envs":           "of its own",
		"${TOP:-/x}/ann/envs":   "expanded ${TOP",
		"envs *.keep":           "of its own",
		"envs  # ticket 12":     "comment",
		`*/"envs"`:              "quotes",
		`'ann'/envs`:            "quotes",
		`it's/ann's`:            "",
		`"envs"`:                "quotes",
		"$SCRATCH/ann/envs":     "expanded $SCRATCH",
		"~/work/keep/a.keep":    "expanded ~",
		"envs--exclude=.conda":  "before any flag",
		"envs--empty-dirs":      "before any flag",
		"envs--bert-base":       "",
		"keep.list":             "--exclude-from",
		"envs photo.png gone":   "of its own",
		"envs# conda":           "before any comment",
		"--exclude=envs":        "write only that",
		"*.png,cover":           "",
		"*/{envs,conda":         "{A,B}",
		"*/{envs;conda}":        "{A,B}",
		"ann/env{r..t}":         "the range",
		"envs,":                 "without a separator",
		"gone  # for ann, envs": "",
		".env":                  "",
		"*,v":                   "",
		"Screenshot *.png":      "",
		"*.{keep,gone}":         "",
		"~snapshot/*":           "",
	} {
		err := try(t, pattern, tree...)
		if (err == nil) != (advice == "") || err != nil && !strings.Contains(err.Error(), advice) {
			t.Errorf("%q: %v, want %q", pattern, err, advice)
		}
		if advice != "" && !strings.Contains(pattern, "#") {
			if err := try(t, Escaped(pattern), tree...); err != nil {
				t.Errorf("the advice for %q: %v", pattern, err)
			}
			if rules, err := Parse([]string{Escaped(pattern)}); err != nil || !rules.Covers(strings.ReplaceAll(pattern, "*", "x"), false) {
				t.Errorf("%q does not match what %q does: %v", Escaped(pattern), pattern, err)
			}
		}
	}
	for _, pattern := range []string{"{envs, *.keep}", "{/v, /ann/envs}", "{/v,/ann/envs},*.gone", "{v,$SCRATCH/ann/envs}",
		`{"/ann/envs","/gone"}`, `{v,'envs'}`} {
		if err := try(t, pattern, tree...); err == nil {
			t.Errorf("the slip in %q passes", pattern)
		}
	}
	if err := try(t, "keep.list", "ann/envs", "ann/keep.list"); err != nil {
		t.Errorf("a pattern that matches: %v", err)
	}
}

func TestUnlikelySlipsDoNotCrowdOutALikelySlip(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("ids.txt", []byte(strings.Repeat("id\n", 2*maxOtherReadings)), 0o600); err != nil {
		t.Fatal(err)
	}
	patterns := []string{"ids.txt"}
	for i := range maxOtherReadings {
		patterns = append(patterns, "my "+strconv.Itoa(i))
	}
	rules, err := Parse(append(patterns, "envs,*.keep"))
	if err != nil {
		t.Fatal(err)
	}
	trial := NewTrial(rules, (*Rule).Add)
	if trial.Rules.Has("envs", true, func(string) string { return "envs" }) || trial.Verdict() == nil {
		t.Error("the trial accepts two patterns with a comma between them")
	}
}
