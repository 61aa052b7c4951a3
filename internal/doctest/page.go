// Package doctest reads the manual for the tests that keep it true. Its own tests check links, rule
// ids and layout; cmd/capstan checks command lines, and integration runs the console sessions.
package doctest

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
)

// Page is one Markdown file.
type Page struct {
	Path  string // relative to the repository root
	Lines []Line
}

// Line is a line of a page other than a code fence.
type Line struct {
	Number int
	Text   string
	Block  string // language of the enclosing code block, "text" if it names none; empty in prose
	Hidden bool   // a command in a comment, which readers do not see
}

// hiddenStep is a command that stages a session for the tests, such as the failure of a disk:
// <!-- $ COMMAND --> or <!-- HOST# COMMAND -->, on a line of its own.
var hiddenStep = regexp.MustCompile(`^<!-- ((?:\$|\w+#) .*) -->$`)

func parseHiddenStep(number int, comment string) Line {
	l := Line{Number: number, Text: hiddenStep.FindStringSubmatch(comment)[1], Block: "shell-session", Hidden: true}
	if strings.HasPrefix(l.Text, "$") {
		l.Block = "console"
	}
	return l
}

// Pages reads the manual of the repository at root.
func Pages(root string) ([]Page, error) {
	repo := os.DirFS(root)
	paths := []string{"README.md", "CONTRIBUTING.md", "CHANGELOG.md"}
	err := fs.WalkDir(repo, "docs", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var pages []Page
	for _, path := range paths {
		text, err := fs.ReadFile(repo, path)
		if err != nil {
			return nil, err
		}
		pages = append(pages, parse(path, string(text)))
	}
	return pages, nil
}

func parse(path, text string) Page {
	page, block := Page{Path: path}, ""
	for i, line := range strings.Split(text, "\n") {
		language, fence := strings.CutPrefix(line, "```")
		switch {
		case hiddenStep.MatchString(line):
			page.Lines = append(page.Lines, parseHiddenStep(i+1, line))
		case !fence:
			page.Lines = append(page.Lines, Line{Number: i + 1, Text: line, Block: block})
		case block != "":
			block = ""
		case language == "":
			block = "text"
		default:
			block = language
		}
	}
	return page
}

// Section returns the lines from a heading up to the next one of any level.
func (p Page) Section(heading string) Page {
	section, inside := Page{Path: p.Path}, false
	for _, l := range p.Lines {
		if l.Block == "" && strings.HasPrefix(l.Text, "#") {
			inside = strings.TrimLeft(l.Text, "# ") == heading
		}
		if inside {
			section.Lines = append(section.Lines, l)
		}
	}
	return section
}

// Prose returns the text outside code blocks.
func (p Page) Prose() string {
	var b strings.Builder
	for _, l := range p.Lines {
		if l.Block == "" {
			b.WriteString(l.Text + "\n")
		}
	}
	return b.String()
}
