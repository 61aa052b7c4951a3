package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// readDropIns adds the unit's further files of settings to its environment. It returns the first slip by which
// systemd would drop one of the job's settings. Lines that concern other programs are left alone.
func (s Spec) readDropIns(u *Unit, jobFile string) (slip error) {
	slip = u.readIntents(jobFile)
	for _, path := range append([]string{u.fragment}, u.dropIns...) {
		slip = cmp.Or(slip, withText(path, s.checkDropIn))
	}
	slip = cmp.Or(slip, withText(jobFile, func(text string) error {
		s.addCommandVariables(u, text)
		return nil
	}))
	for _, pattern := range u.environmentFiles {
		paths, err := filepath.Glob(pattern)
		slip = cmp.Or(slip, err)
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return path == jobFile }) {
			slip = cmp.Or(slip, withText(path, func(text string) error { return s.addFile(u, text) }))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.environment)) {
		if name != Options && !u.uses[name] && looksLikeOptions(name, u.environment[name]) {
			slip = cmp.Or(slip, fmt.Errorf("a drop-in of the unit sets %s, which nothing reads: call it %s", name, Options))
		}
		if err := checkExpansions(u.environment[name]); err != nil && slices.Contains(s.settings(), name) {
			slip = cmp.Or(slip, fmt.Errorf("a drop-in of the unit sets %s: %w", name, err))
		}
		for _, meant := range s.settings() {
			if !u.uses[name] && !slices.Contains(s.settings(), name) && exclude.IsSlipFor(name, meant) {
				slip = cmp.Or(slip, fmt.Errorf("a drop-in of the unit sets %s, which nothing reads: call it %s", name, meant))
			}
		}
	}
	return slip
}

// addCommandVariables takes from the job's file the variables that only the unit's commands use.
func (s Spec) addCommandVariables(u *Unit, text string) {
	settings, _ := parse(text) // Read reports the problems
	for _, set := range settings {
		if u.uses[set.name] && !slices.Contains(s.settings(), set.name) && !conf.IsVariable(set.name) {
			u.environment[set.name] = set.value
		}
	}
}

func withText(path string, use func(text string) error) error {
	text, err := smallfile.Read(path, maxMiB)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := use(string(text)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func looksLikeOptions(name, value string) bool {
	return strings.HasPrefix(name, "CAPSTAN") && strings.HasPrefix(value, "-") || strings.Contains(value, "--exclude") ||
		strings.HasPrefix(strings.TrimPrefix(name, "CAPSTAN_"), "EXCLU")
}

// addFile takes the text of an EnvironmentFile.
func (s Spec) addFile(u *Unit, text string) error {
	settings, problems := parse(text)
	if len(problems) > 0 && strings.Contains(text, Options) {
		return problems[0]
	}
	seen := map[string]string{}
	for _, set := range settings {
		if err := s.checkRepeated(seen, set.name, set.value); err != nil {
			return fmt.Errorf("line %d: %w", set.line, err)
		}
		u.environment[set.name] = set.value
	}
	return nil
}

// checkDropIn looks at the lines Environment= of one drop-in. Another drop-in may override them on purpose.
func (s Spec) checkDropIn(text string) error {
	seen := map[string]string{}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		key, assignments, _ := strings.Cut(line, "=")
		if strings.TrimSpace(key) != "Environment" {
			continue
		}
		words, err := splitWords(strings.TrimSpace(assignments))
		if err != nil {
			return err
		}
		if len(words) == 0 {
			clear(seen)
		}
		for _, word := range words {
			if strings.HasPrefix(word, "-") && strings.Contains(assignments, Options) {
				return fmt.Errorf("systemd ignores %.80q: put all of %s=... in one pair of quotes", word, Options)
			}
			if slices.Contains(s.settings(), word) {
				return fmt.Errorf("systemd ignores %s: write %[1]s=VALUE, without blanks", word)
			}
			name, value, _ := strings.Cut(word, "=")
			if err := s.checkRepeated(seen, name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s Spec) checkRepeated(seen map[string]string, name, value string) error {
	if first, repeated := seen[name]; repeated && first != value && slices.Contains(s.settings(), name) {
		return fmt.Errorf("%s would replace its earlier value %.80q: set it once", name, first)
	}
	seen[name] = value
	return nil
}
