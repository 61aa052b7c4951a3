package exclude

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

// maxListMiB limits a file of patterns.
const maxListMiB = 1

// ReadList returns the patterns of a file: one on each line, without outer blanks and lines of comment.
func ReadList(file string) (patterns []string, _ error) {
	text, err := smallfile.Read(file, maxListMiB)
	if err != nil {
		return nil, err
	}
	if slices.Contains(text, 0) {
		return nil, fmt.Errorf("%s is not text in UTF-8: save it as that", file)
	}
	for line := range strings.FieldsFuncSeq(string(text), func(c rune) bool { return c == '\n' || c == '\r' }) {
		line = strings.TrimSpace(strings.TrimLeft(line, "\ufeff")) // joined files have several
		if line != "" && line[0] != '#' && line[0] != ';' {
			patterns = append(patterns, line)
		}
	}
	return patterns, nil
}

var trailingComment = regexp.MustCompile(`\s#.*`)

// WithoutComment returns a line without its outer blanks and a trailing comment.
func WithoutComment(line string) string {
	return strings.TrimSpace(trailingComment.ReplaceAllString(strings.TrimSpace(line), ""))
}

// Plain is WithoutComment that also drops quotes.
func Plain(line string) string {
	plain := WithoutComment(line)
	if bare := strings.Trim(Bare(plain), `"' `); bare != "" && bare != Bare(plain) {
		return "- " + bare
	}
	return plain
}
