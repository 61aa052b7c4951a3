package fnmatch

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPatternsMeanWhatTheyMeanToFind(t *testing.T) {
	dir := t.TempDir()
	names := []string{"run1.log", "runx.log", "run12.log", ".hidden", "]", "-", "*", "[", "!", "A", "a", "é", "É", "f", "a b", `a\b`, "abab"}
	slices.Sort(names)
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for pattern := range strings.FieldsSeq(`* ? ???? *.log run[[:digit:]].log run[![:digit:]].log *[[:digit:]][[:digit:]]* [[:upper:]]
		[[:alpha:]] [[:lower:][:punct:]] [[:xdigit:]] a[[:space:]]b [^a] [!a] []] [!]] [a-] [+-a] [[] [\]] [\!] \* a\\b *ab a*b*b .* *a*`) {
		find := exec.Command("find", dir, "-type", "f", "-name", pattern, "-printf", `%f\n`)
		find.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
		out, err := find.Output()
		if err != nil {
			t.Fatalf("find -name %s: %v", pattern, err)
		}
		want := slices.Sorted(slices.Values(strings.FieldsFunc(string(out), func(c rune) bool { return c == '\n' })))
		p, err := Compile(pattern)
		got := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.Matches(name) })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s matches %q (%v), and in find %q", pattern, got, err, want)
		}
	}
}

func TestBytesSlashesAndBadPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{{"\xe9*", "\xe9x", true}, {"\xe9", "\xe8", false}, {"?", "\xe8", true}, {"a*", "a/b", false}, {"*/b", "a/b", true}} {
		if got, err := Match(c.pattern, c.name); got != c.want || err != nil {
			t.Errorf("%q on %q: %v, %v", c.pattern, c.name, got, err)
		}
	}
	for _, pattern := range []string{"[", "[]", "[a-", `a\`, "[[:digits:]]"} {
		if _, err := Compile(pattern); err == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
}

func TestALongPatternIsRefused(t *testing.T) {
	longest := strings.Repeat("*a", maxPatternBytes/2)
	if matches, err := Match(longest, strings.Repeat("a", 255)); matches || err != nil {
		t.Errorf("the longest pattern: %v, %v", matches, err)
	}
	if _, err := Compile(longest + "a"); err == nil || !strings.Contains(err.Error(), "longer than 4096 bytes") {
		t.Errorf("a longer pattern: %v", err)
	}
}
