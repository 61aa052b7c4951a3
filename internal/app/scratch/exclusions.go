package scratch

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

const maxExclusionsMiB = 1

// Exemptions are the entries that a purge keeps, with all below them. A pattern that is missed
// deletes files, so text that can be read in several ways is read in all of them.
type Exemptions struct {
	rules  exclude.List
	budget exclude.Budget
	whole  string // a pattern that covers the whole tree

	// These are for checkExemptions.
	paths       treePaths
	readings    [][]string // of each exclusion
	emptyFiles  []string   // as a failed export leaves them
	unreadFiles []string   // patterns of the command line that also name a file of this host, other than a list

	// These are for the notice of a purge.
	top      string
	patterns []string
}

// Exclusions reads patterns from the command line, and from files with one on each line.
func Exclusions(tree string, patterns, files []string) (Exemptions, error) {
	absolute, err := fullpath.Of(tree)
	if err != nil {
		return Exemptions{}, err
	}
	return readExclusions(pathsOf(tree, absolute, localmount.PathInFileSystem(tree)), patterns, files)
}

// DirectExclusions is Exclusions for a tree whose path counts from the root of the file system.
func DirectExclusions(tree string, patterns, files []string) (Exemptions, error) {
	fromRoot := filepath.Clean("/" + tree)
	return readExclusions(pathsOf(tree, fromRoot, fromRoot), patterns, files)
}

func readExclusions(paths treePaths, patterns, files []string) (e Exemptions, _ error) {
	e.top = paths.absolute
	e.paths = paths
	for _, pattern := range patterns {
		if err := e.add(paths, &exclude.Rule{Text: pattern}, []string{pattern}); err != nil {
			return e, err
		}
		if isUnreadFile(pattern, files) {
			e.unreadFiles = append(e.unreadFiles, pattern)
		}
	}
	for _, file := range files {
		if err := e.addFile(paths, file); err != nil {
			return e, err
		}
	}
	return e, nil
}

func isUnreadFile(pattern string, lists []string) bool {
	info, err := os.Stat(pattern)
	return err == nil && info.Mode().IsRegular() && info.Size() <= maxExclusionsMiB<<20 &&
		!slices.ContainsFunc(lists, func(list string) bool {
			other, err := os.Stat(list)
			return err == nil && os.SameFile(info, other)
		})
}

func (e *Exemptions) addFile(paths treePaths, file string) error {
	text, err := smallfile.Read(file, maxExclusionsMiB)
	if err != nil {
		return err
	}
	if bytes.IndexByte(text, 0) >= 0 {
		return fmt.Errorf("%s is not text in UTF-8: save it as that", file)
	}
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	for i, line := range strings.Split(lines, "\n") {
		line = strings.TrimLeft(line, "\ufeff") // joined files have several
		trimmed := strings.TrimSpace(line)
		if trimmed == "" || line[0] == '#' {
			continue
		}
		// rsync takes an indented # for a pattern, and version 0.4.0 a semicolon. Each is a comment
		// to the other, so it need not be valid.
		rule := &exclude.Rule{Text: trimmed, HasPlain: true, Optional: trimmed[0] == '#' || trimmed[0] == ';'}
		if err := e.add(paths, rule, readingsOf(line)); err != nil && (!rule.Optional || errors.Is(err, exclude.ErrTooMany)) {
			return fmt.Errorf("%s, line %d: %w", file, i+1, err)
		}
	}
	if strings.Trim(lines, " \t\n\ufeff") == "" && file != os.DevNull {
		e.emptyFiles = append(e.emptyFiles, file)
	}
	return nil
}

// readingsOf takes a line both with and without outer spaces, a trailing comment and quotes.
func readingsOf(line string) []string {
	trimmed := strings.TrimSpace(line)
	beforeComment, _, _ := strings.Cut(trimmed, " #")
	return slices.Compact([]string{line, trimmed, strings.TrimSpace(beforeComment), exclude.WithoutComment(line), exclude.Plain(line)})
}

func (e *Exemptions) add(paths treePaths, rule *exclude.Rule, patterns []string) error {
	e.rules = append(e.rules, rule)
	e.readings = append(e.readings, patterns)
	for _, pattern := range patterns {
		if err := e.budget.Take(pattern); err != nil {
			return err
		}
		for _, choice := range exclude.WithChoices(pattern) {
			coversTree, err := paths.addTo(rule, choice)
			if err != nil {
				return err
			}
			if coversTree {
				e.whole = rule.Text
			}
		}
		e.patterns = append(e.patterns, pattern)
	}
	return nil
}
