// Package jobfile checks the file with the settings of a nightly job. systemd reads that file as an
// EnvironmentFile. It skips a line that it cannot parse, and keeps only the last of repeated ones. A job that
// has lost its exclusions in that way would delete exempt files.
package jobfile

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

const (
	maxMiB = 1
	// maxValueLines bounds the time of a check, which reads a value again for each of its lines.
	maxValueLines = 1000
)

var (
	assignment = regexp.MustCompile(`^([A-Za-z_][A-Za-z0-9_]*)\s*=\s*(.*)$`)
	// ofAnyProgram matches the variables of the Go runtime and the C library.
	ofAnyProgram = regexp.MustCompile(`^(GO(GC|MAXPROCS|MEMLIMIT|DEBUG|TRACEBACK)|TZ|LANG|LC_[A-Z]+|TMPDIR|HOME|PATH)$`)
)

// Rules say what a file may set.
type Rules struct {
	Settings []string // of the job
	// IsOfCapstan reports whether every command reads a variable.
	IsOfCapstan func(name string) bool
}

// Check returns an error for the first line that would have no effect. A missing file has none.
func (r Rules) Check(path string) error {
	text, err := smallfile.Read(path, maxMiB)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := r.check(string(text)); err != nil {
		return fmt.Errorf("%s, %w", path, err)
	}
	return nil
}

func (r Rules) check(text string) error {
	type setting struct {
		line  int
		value string
	}
	earlier := map[string]setting{}
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		number, line := i+1, strings.TrimSpace(lines[i])
		if line == "" || line[0] == '#' || line[0] == ';' {
			if strings.HasSuffix(lines[i], `\`) {
				return fmt.Errorf("line %d: systemd may take the next line for a part of this comment: remove the backslash", number)
			}
			continue
		}
		parts := assignment.FindStringSubmatch(line)
		if parts == nil {
			return fmt.Errorf("line %d: systemd would skip %.80q: write NAME=VALUE, without `export`", number, line)
		}
		name, value := parts[1], parts[2]
		for ; continues(value) && i+1 < len(lines); i++ {
			if i+1-number == maxValueLines-1 {
				return fmt.Errorf("line %d: %s goes on for more than %d lines: is a quote never closed?", number, name, maxValueLines)
			}
			value += "\n" + lines[i+1]
		}
		switch first, repeated := earlier[name]; {
		case hasOpenQuote(value):
			return fmt.Errorf("line %d: the quote in %s is never closed", number, name)
		case !slices.Contains(r.Settings, name) && !ofAnyProgram.MatchString(name) && !r.IsOfCapstan(name):
			return fmt.Errorf("line %d: %s is no setting of this job, which has %s", number, name, strings.Join(r.Settings, ", "))
		case repeated && first.value != value:
			return fmt.Errorf("line %d: %s would replace the value from line %d: set it once", number, name, first.line)
		}
		earlier[name] = setting{number, value}
	}
	return nil
}

func continues(value string) bool {
	backslashes := len(value) - len(strings.TrimRight(value, `\`))
	return backslashes%2 == 1 || hasOpenQuote(value)
}

// hasOpenQuote follows systemd, for which a quote counts only at the start of a value or after another.
func hasOpenQuote(value string) bool {
	var quote byte
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c != ' ' && c != '\t':
			return false
		case quote == '"' && c == '\\':
			i++
		case c == quote:
			quote = 0
		}
	}
	return quote != 0
}
