package jobfile

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// systemd skips a line in the wrong section or with a misspelt key, lets a later drop-in or file replace a value, and
// does not read a drop-in before its next reload. So what the files say is compared with what the job gets.

// exclusion finds such a flag and its value, up to a character that systemd may rewrite.
var exclusion = regexp.MustCompile(`--exclude(-from)?[= ]+["']?([^\s"'\\%$]*)([\\%$]?)`)

// An intent is what a drop-in, or a file that one names, is meant to set.
type intent struct {
	path       string
	forAllJobs bool
	exclusions []string // see exclusionsIn
	settings   map[string]string
	files      []string // the patterns of EnvironmentFile=
}

// exclusionsIn returns the first word of each pattern, and the name of each list. It is empty where that cannot be told.
func exclusionsIn(text string) (values []string) {
	for _, m := range exclusion.FindAllStringSubmatch(text, -1) {
		switch {
		case m[3] != "":
			values = append(values, "")
		case m[1] != "":
			values = append(values, filepath.Base(m[2]))
		default:
			values = append(values, m[2])
		}
	}
	return values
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
		if strings.Contains(line, Options+"=") || key == "ExecStart" {
			in.exclusions = append(in.exclusions, exclusionsIn(line)...)
		}
		switch key {
		case "EnvironmentFile":
			in.files = append(in.files, strings.TrimPrefix(strings.TrimSpace(value), "-"))
		case "Environment":
			in.assign(value)
		default:
			in.assign(line)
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
			paths, _ := filepath.Glob(pattern) // systemd skips a bad pattern too
			for _, path := range paths {
				read(path, forAllJobs)
			}
		}
	}
	for _, path := range u.hidden {
		read(path, true)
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

// checkReach fails if an exclusion or a setting of the drop-ins does not reach the job. The job's own drop-ins may replace
// the options that one for all jobs has set.
func (s Spec) checkReach(options []string) error {
	u := s.Unit
	got := map[string]bool{}
	for _, value := range exclusionsIn(strings.Join(slices.Concat(options, u.start), " ")) {
		got[value], got[""] = true, true
	}
	hasOwnOptions := slices.ContainsFunc(u.intents, func(in intent) bool {
		_, sets := in.settings[Options]
		return sets && !in.forAllJobs
	})
	last := map[string]intent{}
	for _, in := range u.intents {
		if slices.ContainsFunc(in.exclusions, func(value string) bool { return !got[value] }) && (!in.forAllJobs || !hasOwnOptions) {
			return fmt.Errorf("%s has an exclusion that does not reach the job: set %s in one place, best in the job's file, "+
				"and run `systemctl daemon-reload`", in.path, Options)
		}
		for name := range in.settings {
			last[name] = in
		}
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		meant := last[name].settings[name]
		isCompared := name != Options && (slices.Contains(s.settings(), name) || conf.IsVariable(name)) && !strings.ContainsAny(meant, `%$\ `)
		if isCompared && meant != u.environment[name] {
			return fmt.Errorf("%s sets %s, which does not reach the job: put the line below [Service], "+
				"and run `systemctl daemon-reload`", last[name].path, name)
		}
	}
	return nil
}
