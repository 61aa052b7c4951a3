package jobfile

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// systemd skips a line in the wrong section or with a misspelt key, lets a later drop-in or file replace a value, and
// does not read a drop-in before its next reload. So what the files say is compared with what the job gets.

var (
	// optionsLine matches a line that is meant to set the options, whatever else is wrong with it.
	optionsLine = regexp.MustCompile(`(?m)^[^#;\n]*` + Options + `.*`)
	// excludedValue finds the value of an exclusion, up to a character that systemd may rewrite.
	excludedValue = regexp.MustCompile(`--exclude(?:-from)?[= ]+["']?([^\s"'\\%]*)([\\%]?)`)
	// plainSetting matches a line that sets one variable to a word.
	plainSetting = regexp.MustCompile(`(?m)^\s*(?:Environment=|export )?"?([A-Z_]+)="?([\w./-]+)"?\s*$`)
)

// An intent is what a drop-in, or a file that one names, is meant to set.
type intent struct {
	path       string
	directory  string           // of a drop-in; empty for another file
	exclusions []*regexp.Regexp // match the joined options
	settings   map[string]string
}

func intentOf(path, directory, text string) intent {
	in := intent{path: path, directory: directory, settings: map[string]string{}}
	text = strings.ReplaceAll(text, "\\\n", " ")
	for _, line := range optionsLine.FindAllString(text, -1) {
		for _, m := range excludedValue.FindAllStringSubmatch(line, -1) {
			pattern := regexp.QuoteMeta(strings.ToValidUTF8(m[1], "\uFFFD"))
			if m[2] == "" && m[1] != "" {
				pattern += `( |$)`
			}
			in.exclusions = append(in.exclusions, regexp.MustCompile(`--exclude.*`+pattern))
		}
	}
	for _, m := range plainSetting.FindAllStringSubmatch(text, -1) {
		in.settings[m[1]] = m[2]
	}
	return in
}

// checkReach fails if an exclusion or a setting of the drop-ins does not reach the job. A drop-in of one job may replace
// the exclusions of a drop-in for all jobs, which is in another directory.
func (s Spec) checkReach(options []string) error {
	u := s.Unit
	all := strings.Join(slices.Concat(options, u.start), " ")
	isLost := func(exclusion *regexp.Regexp) bool { return !exclusion.MatchString(all) }
	for _, in := range u.intents {
		replaces := func(other intent) bool {
			return len(other.exclusions) > 0 && !slices.ContainsFunc(other.exclusions, isLost) &&
				strings.HasSuffix(in.directory, "@.service.d") && other.directory != in.directory
		}
		if slices.ContainsFunc(in.exclusions, isLost) && !slices.ContainsFunc(u.intents, replaces) {
			return fmt.Errorf("%s has an exclusion that does not reach the job: set %s in one place, best in the job's file, "+
				"and run `systemctl daemon-reload`", in.path, Options)
		}
	}
	last := map[string]intent{}
	for _, in := range u.intents {
		for name := range in.settings {
			last[name] = in
		}
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		if in := last[name]; name != Options && slices.Contains(s.settings(), name) && in.settings[name] != u.environment[name] {
			return fmt.Errorf("%s sets %s, which does not reach the job: put the line below [Service], "+
				"and run `systemctl daemon-reload`", in.path, name)
		}
	}
	return nil
}
