package jobfile

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// systemd skips a line in the wrong section or with a misspelt key, lets a later drop-in or file replace a value, and
// does not read a drop-in before its next reload. So what the files say is compared with what the job gets.

// exclusion finds such a flag and its value, up to a character that systemd may rewrite.
var exclusion = regexp.MustCompile(`--exclude(-from)?[= ]+(?:'([^"'\\%$]+)'|["']?([^\s"'\\%$]*)([\\%$]?))`)

// An intent is what a drop-in, or a file that one names, is meant to set.
type intent struct {
	path       string
	forAllJobs bool
	exclusions []string // see exclusionsIn
	settings   map[string]string
	resets     bool     // it empties the environment of earlier drop-ins
	files      []string // the patterns of EnvironmentFile=
}

// exclusionsIn returns each pattern and each list, or as much of it as can be told, which may be nothing.
func exclusionsIn(text string) (values []string) {
	for _, m := range exclusion.FindAllStringSubmatch(text, -1) {
		switch value := m[2] + m[3]; {
		case m[4] != "":
			values = append(values, "")
		case m[1] != "" && filepath.IsAbs(value):
			values = append(values, filepath.Clean(value))
		case m[1] != "":
			values = append(values, filepath.Base(value))
		default:
			values = append(values, value)
		}
	}
	return values
}

// lacksAny reports whether the words of a command lack one of the values that exclusionsIn has returned.
func lacksAny(words, exclusions []string) bool {
	got := exclusionsIn(strings.Join(words, " "))
	if len(got) == 0 {
		return len(exclusions) > 0
	}
	for _, word := range words {
		value := word
		if strings.HasPrefix(word, "--exclude") {
			_, value, _ = strings.Cut(word, "=")
		}
		got = append(got, value, filepath.Clean(value))
	}
	return slices.ContainsFunc(exclusions, func(meant string) bool {
		isMeant := func(value string) bool {
			return value == meant || filepath.IsAbs(value) && filepath.Base(value) == meant
		}
		return meant != "" && !slices.ContainsFunc(got, isMeant)
	})
}

// ExcludesMoreThan reports whether the unit's command has an exclusion that the flags of a run by hand lack.
func (u Unit) ExcludesMoreThan(flags []string) bool {
	return lacksAny(flags, exclusionsIn(strings.Join(u.start(), " ")))
}

// intentOf ignores sections, and lines that it cannot read. Other checks report those.
func intentOf(path string, forAllJobs bool, text string) intent {
	in := intent{path: path, forAllJobs: forAllJobs, settings: map[string]string{}}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", " ")) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		key, value, _ := strings.Cut(line, "=")
		key = strings.TrimSpace(key)
		is := func(meant string) bool { return key == meant || exclude.IsSlipFor(key, meant) }
		isText := key == "Description" || strings.HasPrefix(key, "Exec")
		if key == "ExecStart" || !isText && strings.Contains(line, "CAPSTAN") {
			in.exclusions = append(in.exclusions, exclusionsIn(line)...)
		}
		switch {
		case is("EnvironmentFile"):
			in.files = append(in.files, strings.TrimPrefix(strings.TrimSpace(value), "-"))
		case is("Environment") && strings.TrimSpace(value) == "":
			in.resets = true
			clear(in.settings)
		case is("Environment"):
			in.assign(value)
		default:
			settings, _ := parse(line)
			for _, set := range settings {
				in.settings[set.name] = set.value
			}
		}
	}
	return in
}

func (in *intent) assign(assignments string) {
	words, unreadable := splitWords(strings.TrimSpace(assignments))
	if unreadable != nil {
		return
	}
	for _, word := range words {
		if name, value, isSetting := strings.Cut(word, "="); isSetting {
			in.settings[name] = value
		}
	}
}

// readIntents lists the intents in the order in which systemd applies them.
func (u *Unit) readIntents(jobFile string) (err error) {
	seen := map[string]bool{jobFile: true}
	read := func(path string, forAllJobs bool) {
		if !seen[path] {
			seen[path] = true
			err = cmp.Or(err, withText(path, func(text string) error {
				u.intents = append(u.intents, intentOf(path, forAllJobs, text))
				return nil
			}))
		}
	}
	readMatches := func(patterns []string, forAllJobs bool) {
		for _, pattern := range patterns {
			pattern = strings.NewReplacer("%i", u.instance, "%I", u.instance).Replace(pattern)
			paths, _ := filepath.Glob(pattern) // systemd skips a bad pattern too
			for _, path := range paths {
				read(path, forAllJobs)
			}
		}
	}
	for _, path := range u.hidden {
		read(path, true)
	}
	for _, in := range slices.Clone(u.intents) {
		readMatches(slices.DeleteFunc(in.files, u.reads), true)
	}
	for i := range u.intents { // their other settings may be hidden on purpose
		u.intents[i].settings = nil
		u.intents[i].files = nil
	}
	for _, path := range u.dropIns {
		read(path, strings.HasSuffix(filepath.Dir(path), "@.service.d"))
	}
	for _, in := range slices.Clone(u.intents) {
		readMatches(in.files, in.forAllJobs)
	}
	readMatches(u.environmentFiles, false)
	return err
}

func (u Unit) reads(pattern string) bool { return slices.Contains(u.environmentFiles, pattern) }

// yieldsOptions reports whether the job's file may replace the Options of the unit. They must be meant for all jobs,
// and neither exempt files nor choose the cluster.
func (u Unit) yieldsOptions(options string) bool {
	isSource := func(in intent) bool { return in.forAllJobs && in.settings[Options] == options }
	return slices.ContainsFunc(u.intents, isSource) && !strings.Contains(options, "--exclude") && !strings.Contains(options, "--conf")
}

// checkReach fails if an exclusion or a setting of the drop-ins does not reach the job. The job's own drop-ins may replace
// the options that one for all jobs has set.
func (s Spec) checkReach(options []string) error {
	u := s.Unit
	commands := slices.Concat(u.commands...)
	got := slices.Concat(options, commands, u.expand(commands))
	hasOwnOptions := slices.ContainsFunc(u.intents, func(in intent) bool {
		_, sets := in.settings[Options]
		return sets && !in.forAllJobs
	})
	last := map[string]intent{}
	for _, in := range u.intents {
		if lacksAny(got, in.exclusions) && (!in.forAllJobs || !hasOwnOptions) {
			return fmt.Errorf("%s has an exclusion that does not reach the job: set %s in one place, best in the job's file, "+
				"and run `systemctl daemon-reload`", in.path, Options)
		}
		if in.resets {
			delete(last, Options)
		}
		for name := range in.settings {
			last[name] = in
		}
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		meant := last[name].settings[name]
		isCompared := (slices.Contains(s.settings(), name) || conf.IsVariable(name)) && !strings.ContainsAny(meant, `%$\"'`)
		if isCompared && !slices.Equal(strings.Fields(meant), strings.Fields(u.environment[name])) {
			return fmt.Errorf("%s sets %s, which does not reach the job: put the line below [Service], "+
				"and run `systemctl daemon-reload`", last[name].path, name)
		}
	}
	return nil
}
