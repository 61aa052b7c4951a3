package doctest

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const root = "../.."

func manual(t *testing.T) []Page {
	t.Helper()
	pages, err := Pages(root)
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// sources returns the text of all Go files, scripts, YAML files, test scenes and the Makefile, by path.
func sources(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == ".git" || name == "bin"):
			return fs.SkipDir
		case name != "Makefile" && !slices.Contains([]string{".go", ".sh", ".txt", ".py", ".yml", ".yaml"}, path.Ext(name)):
			return nil
		}
		text, err := os.ReadFile(path.Join(root, name))
		files[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// captures returns the first group of every match.
func captures(re *regexp.Regexp, text string) (found []string) {
	for _, m := range re.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

var (
	link        = regexp.MustCompile(`\]\(([^):]+)\)`) // no colon: URLs are not checked
	heading     = regexp.MustCompile(`(?m)^#+ (.*)`)
	punctuation = regexp.MustCompile(`[^\w -]`)
	citedPage   = regexp.MustCompile(`(docs/[\w/-]+\.(md|sh|svg)(#[\w-]+)?)`)
	citedSource = regexp.MustCompile("`(\\w[\\w/]*/[\\w-]+\\.(go|sh))`")
	makeTarget  = regexp.MustCompile("(?:^|`)make ([a-z][a-z0-9-]*)")
)

// resolves reports whether target, a path from the root with an optional #anchor, exists.
func resolves(pages []Page, target string) bool {
	file, anchor, hasAnchor := strings.Cut(target, "#")
	if !hasAnchor {
		_, err := os.Stat(path.Join(root, file))
		return err == nil
	}
	i := slices.IndexFunc(pages, func(p Page) bool { return p.Path == file })
	return i >= 0 && slices.ContainsFunc(captures(heading, pages[i].Prose()), func(title string) bool {
		return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title), ""), " ", "-") == anchor
	})
}

func TestLinksResolve(t *testing.T) {
	pages := manual(t)
	for _, p := range pages {
		targets := captures(citedSource, p.Prose())
		for _, to := range captures(link, p.Prose()) {
			if strings.HasPrefix(to, "#") {
				to = path.Base(p.Path) + to
			}
			targets = append(targets, path.Join(path.Dir(p.Path), to))
		}
		for _, to := range targets {
			if !resolves(pages, to) {
				t.Errorf("%s refers to %s, which does not exist", p.Path, to)
			}
		}
	}
}

func TestPagesCitedInCodeExist(t *testing.T) {
	pages := manual(t)
	for name, text := range sources(t) {
		for _, to := range captures(citedPage, text) {
			if !resolves(pages, to) {
				t.Errorf("%s cites %s, which does not exist", name, to)
			}
		}
	}
}

func TestMakeTargetsExist(t *testing.T) {
	rules := captures(regexp.MustCompile(`(?m)^([a-z0-9 -]+):`), sources(t)["Makefile"])
	targets := strings.Fields(strings.Join(rules, " "))
	for _, p := range manual(t) {
		for _, l := range p.Lines {
			if l.Block == "" {
				l.Text = " " + l.Text // in prose, only quoted commands count
			}
			for _, target := range captures(makeTarget, l.Text) {
				if !slices.Contains(targets, target) {
					t.Errorf("%s:%d: the Makefile has no target %s", p.Path, l.Number, target)
				}
			}
		}
	}
}

func TestProseIsWrappedAndCellsAreShort(t *testing.T) {
	const maxLine, maxCell = 110, 180
	for _, p := range manual(t) {
		for _, l := range p.Lines {
			pieces, limit := []string{link.ReplaceAllString(l.Text, "]")}, maxLine
			if strings.HasPrefix(l.Text, "|") {
				pieces, limit = strings.Split(pieces[0], " | "), maxCell
			}
			for _, piece := range pieces {
				if n := utf8.RuneCountInString(piece); l.Block == "" && n > limit {
					t.Errorf("%s:%d: %d characters, limit %d", p.Path, l.Number, n, limit)
				}
			}
		}
	}
}
