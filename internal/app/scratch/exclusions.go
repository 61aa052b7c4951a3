package scratch

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

const maxExclusionsMiB = 1

// Exclusions reads patterns from the command line, and from files with one on each line. A pattern that is missed
// deletes files, so one that begins with the tree's own path is understood too.
func Exclusions(tree string, patterns, files []string) (exclude.List, error) {
	for _, file := range files {
		text, err := smallfile.Read(file, maxExclusionsMiB)
		if err != nil {
			return nil, err
		}
		if bytes.IndexByte(text, 0) >= 0 {
			return nil, fmt.Errorf("%s is not text in UTF-8: save it as that", file)
		}
		patterns = append(patterns, patternsIn(string(text))...)
	}
	absolute, err := filepath.Abs(tree)
	if err != nil {
		return nil, err
	}
	all := append([]string{}, patterns...)
	for _, pattern := range patterns {
		for _, top := range []string{absolute, filepath.Clean(tree)} {
			if strings.TrimSuffix(pattern, "/") == top {
				all = append(all, "*")
			} else if below, inTree := strings.CutPrefix(pattern, top+"/"); inTree {
				all = append(all, "/"+below)
			}
		}
	}
	return exclude.Parse(all)
}

// patternsIn takes a line with spaces at an end both with and without them.
func patternsIn(text string) (patterns []string) {
	for _, line := range strings.FieldsFunc(strings.TrimPrefix(text, "\ufeff"), func(r rune) bool { return r == '\n' || r == '\r' }) {
		trimmed := strings.TrimSpace(line)
		if trimmed == "" || strings.HasPrefix(trimmed, "#") {
			continue
		}
		patterns = append(patterns, trimmed)
		if trimmed != line {
			patterns = append(patterns, line)
		}
		if before, _, commented := strings.Cut(trimmed, " #"); commented {
			patterns = append(patterns, strings.TrimSpace(before))
		}
	}
	return patterns
}
