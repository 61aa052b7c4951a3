package exclude

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func has(l List, path string, isDir bool) bool {
	return l.Has(filepath.Base(path), isDir, func(string) string { return path })
}

// included lists the entries below root that l does not exclude.
func included(t *testing.T, root string, l List) (paths []string) {
	must(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		path, below := strings.CutPrefix(path, root+"/")
		switch {
		case err != nil || !below:
			return err
		case !has(l, path, e.IsDir()):
			paths = append(paths, path)
		case e.IsDir():
			return fs.SkipDir
		}
		return nil
	}))
	return paths
}

func TestPatternsMeanWhatTheyMeanToRsync(t *testing.T) {
	if _, err := exec.LookPath("rsync"); err != nil {
		t.Skip("needs rsync")
	}
	root := t.TempDir()
	for _, path := range []string{"a/b/c/run1.keep", "a/c", "a/x.keep", "b/a/b/f", "b/c/a", "ab", "runx.keep", ".hidden",
		"]", "-", "*", "[", "A", `a\b`, "{a,b}", "{", "é", "\xe9", "a b", "a\nb", "+ a", "!a"} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o700))
		must(t, os.WriteFile(filepath.Join(root, path), nil, 0o600))
	}
	patterns := append(strings.Fields(`a /a a/ c/ a/b /a/b b/c/ * /*/ */c /*/c *.keep ** **/a /**/a **.keep /a/**.keep
		a/** a/**/ a/*** /a/c/*** a/**/c a**c b**f *a**/c a*** a?b a?c ? ?? é a[/b]* a[!x]c [^a] []] [!]] [a-] [+-a] [b-a] [a\-c]
		[[] [\]] run[[:digit:]].keep [[:upper:][:punct:]] [![:alpha:]] a[[:space:]]b \* a\b a\b* a\\? {a,b} { !a .*`),
		"- /a/b", "- + a", "a b", "\xe9*")
	for _, pattern := range patterns {
		t.Run(pattern, func(t *testing.T) {
			t.Parallel()
			target := t.TempDir()
			if out, err := exec.Command("rsync", "-r", "--exclude="+pattern, root+"/", target).CombinedOutput(); err != nil {
				t.Fatalf("rsync: %v: %s", err, out)
			}
			want := included(t, target, nil)
			l, err := Parse([]string{pattern})
			must(t, err)
			differs := !slices.Equal(included(t, root, l), want)
			if warned := strings.Contains(strings.Join(l.Warnings(), ""), "0.4.0"); warned != differs {
				t.Errorf("differs from rsync: %v, but the warnings are %q", differs, l.Warnings())
			}
			l[0].former = nil
			if got := included(t, root, l); !slices.Equal(got, want) {
				t.Errorf("it leaves\n%q, and rsync\n%q", got, want)
			}
		})
	}
}

func TestWhatAReleaseExcludedStaysExcluded(t *testing.T) {
	for pattern, path := range map[string]string{
		"*.{c,h}": "d/x.h", "/a/**/b": "a/b", "a/**": "a", `a\ b`: "a b", "caf?": "café", "- a": "- a",
	} {
		l, err := Parse([]string{pattern})
		must(t, err)
		if !has(l, path, false) || len(l.Warnings()) != 1 {
			t.Errorf("%q must exclude %q with a warning, and has %q", pattern, path, l.Warnings())
		}
	}
}

func TestFormsThatAreNotUnderstoodAreRefused(t *testing.T) {
	for _, pattern := range []string{"", "/", "- ", "!", "+ a", "-! a", "-/ /a", "P a", "exclude a", ". file",
		"[", "[]", "[a-", "[/]", "[[:digits:]]", `*\`, "./a", "a//b", "a/../b", "/a/."} {
		if _, err := Parse([]string{pattern}); err == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
}

func TestOnlyPatternsWithoutAMatchAreReported(t *testing.T) {
	l, err := Parse([]string{"*.o", "main.*", "typo"})
	must(t, err)
	has(l, "main.o", false)
	if got := l.Warnings(); !slices.Equal(got, []string{`the pattern "typo" matched nothing`}) {
		t.Errorf("got %q", got)
	}
}

func TestAChoiceMayBeginOrEndWithASlash(t *testing.T) {
	for _, pattern := range []string{"{/a,/b}", "{a/,b/}", "/{b,a/}", "{b,/a}", `{/a,/my\ b\,c}`} {
		l, err := Parse([]string{pattern})
		must(t, err)
		if !has(l, "a", true) || has(l, "c", true) {
			t.Errorf("%q must exclude a, and not c", pattern)
		}
	}
	for _, pattern := range []string{"/s/{/a,/b}", "{./a,./b}"} {
		if _, err := Parse([]string{pattern}); err == nil {
			t.Errorf("%q is accepted, although its choices cannot match", pattern)
		}
	}
}
