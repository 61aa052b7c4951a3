// Package jobfile turns the file with the settings of a unit, such as /etc/default/capstan-purge.scratch, into a
// command line. systemd would skip a line that it cannot parse, keep only the last of repeated ones, and let the
// file override a drop-in. A job that has lost its exclusions in that way would delete exempt files.
package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const (
	maxMiB = 1
	// Options is the setting that holds further flags.
	Options = "CAPSTAN_OPTS"

	memoryLimit = "GOMEMLIMIT"
)

var (
	// ofAnyProgram matches the variables of the Go runtime and the C library.
	ofAnyProgram = regexp.MustCompile(`^(GO(GC|MAXPROCS|MEMLIMIT|DEBUG|TRACEBACK)|TZ|LANG|LC_[A-Z]+|TMPDIR|HOME|PATH)$`)
	// expansion finds what a shell would expand. A $ within a name is usual, as in *$py.class.
	expansion = regexp.MustCompile(`(?:^|[^\\])(\$\{[^}]{0,200}\}|\$\((?:[^)]{0,200}\)|[^)]{200})|\x60[^\x60]{1,200}\x60)|(?:^|[\s"'/={,._-])(\$[A-Za-z_]\w*(?:\.\S{2,3})?)`)
	// ofWindows matches the names that Windows leaves at the top of a disk.
	ofWindows     = regexp.MustCompile(`(?i)^\$(recycle\.bin|windows\.~..)$`)
	ownAssignment = regexp.MustCompile(`(CAPSTAN_[A-Z_]+)=`)
	laterFlag     = regexp.MustCompile(`\s--`)
	swallowedFlag = regexp.MustCompile(`\s(--[a-z][-a-z]*)[\s=]`)
	reference     = regexp.MustCompile(`\$\{?([A-Za-z_]\w*)`)
	// memorySize matches the values of memoryLimit with which the Go runtime starts.
	memorySize = regexp.MustCompile(`^(|off|\d{1,18}B?|\d{1,15}KiB|\d{1,12}MiB|\d{1,9}GiB|\d{1,6}TiB)$`)
)

// Flag is a setting that stands for a flag.
type Flag struct {
	Setting, Name string
	Default       string
	Optional      bool
}

// Spec says what the files of a verb may set, besides Options and the variables that every command reads.
type Spec struct {
	Verb  string
	Args  []string // the settings that are its arguments
	Local bool     // the arguments are paths of this host, and do not count from the root of the file system
	Flags []Flag
	Unit  Unit // of the job that is read
}

// Job is the content of a file.
type Job struct {
	Path      string
	Args      []string
	Flags     []string          // such as --unused=30d
	Options   []string          // the words of the setting Options
	Variables map[string]string // such as CAPSTAN_CONF
	Runtime   map[string]string // such as GOMEMLIMIT, which a process reads only when it starts
}

func (s Spec) settings() []string {
	names := slices.Clone(s.Args)
	for _, f := range s.Flags {
		names = append(names, f.Setting)
	}
	return append(names, Options)
}

// Locate returns the name and the file of a job, which is given by either.
func (s Spec) Locate(job string) (name, path string) {
	prefix := "capstan-" + s.Verb + "."
	if strings.Contains(job, "/") {
		return strings.TrimPrefix(filepath.Base(job), prefix), job
	}
	return job, "/etc/default/" + prefix + job
}

// Read reads a file. The environment, such as that of a systemd drop-in, supplies what the file does not set.
// After an error, the job still has whatever could be read.
func (s Spec) Read(path string, getenv func(string) string) (Job, error) {
	text, err := smallfile.Read(path, maxMiB)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return Job{Path: path}, err
	}
	job, problems := s.interpret(string(text), getenv)
	job.Path = path
	switch slip := cmp.Or(s.Unit.slip, s.checkReach(job.Options)); {
	case slip != nil:
		return job, slip
	case len(problems) == 0:
		return job, nil
	case missing:
		return job, fmt.Errorf("there is no %s", path)
	}
	return job, fmt.Errorf("%s: %w", path, problems[0])
}

func (s Spec) interpret(text string, getenv func(string) string) (Job, []error) {
	settings, problems := parse(text)
	values, conflicts := s.merge(settings, getenv)
	problems = append(problems, conflicts...)
	problems = append(problems, clearBadVariables(values)...)
	job := Job{Variables: maps.Clone(values), Runtime: maps.Clone(values)}
	maps.DeleteFunc(job.Runtime, func(name, _ string) bool { return !ofAnyProgram.MatchString(name) })
	maps.DeleteFunc(job.Variables, func(name, _ string) bool { return !conf.IsVariable(name) })
	need := func(name string) {
		if values[name] == "" {
			problems = append(problems, fmt.Errorf("%s is not set", name))
		}
	}
	for _, name := range s.Args {
		need(name)
		arg := values[name]
		if s.Local {
			arg = s.Unit.absolute(arg)
		}
		job.Args = append(job.Args, arg)
	}
	for _, f := range s.Flags {
		switch value := values[f.Setting]; {
		case value != "":
			job.Flags = append(job.Flags, "--"+f.Name+"="+value)
		case f.Default != "":
			job.Flags = append(job.Flags, "--"+f.Name+"="+f.Default)
		case !f.Optional:
			need(f.Setting)
		}
	}
	var err error
	if job.Options, err = splitWords(values[Options]); err != nil {
		problems = append(problems, fmt.Errorf("%s: %w", Options, err))
	}
	for _, word := range job.Options {
		if flag := swallowedFlag.FindStringSubmatch(word); flag != nil {
			problems = append(problems, fmt.Errorf("%s: quotes make %s a part of the word %.80q: put a name with an apostrophe "+
				"into double quotes", Options, flag[1], word))
		}
	}
	job.Options = s.Unit.withAbsolutePaths(job.Options)
	return job, problems
}

// clearBadVariables empties the variables that would keep the command from recording its failure.
func clearBadVariables(values map[string]string) (problems []error) {
	if text := values[memoryLimit]; !memorySize.MatchString(text) {
		problems = append(problems, fmt.Errorf("$%s: %.80q is not a size such as 512MiB or 2GiB", memoryLimit, text))
		values[memoryLimit] = ""
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := conf.CheckVariable(name, values[name]); err != nil {
			problems = append(problems, err)
			values[name] = ""
		}
	}
	return problems
}

// merge returns the value of each name, and the lines that would have no effect or another than meant.
func (s Spec) merge(settings []setting, getenv func(string) string) (values map[string]string, problems []error) {
	last, named := map[string]setting{}, map[string]bool{}
	for _, set := range settings {
		named[set.name] = true
	}
	for _, set := range settings {
		if err := s.checkLine(set, last, named); err != nil {
			problems = append(problems, fmt.Errorf("line %d: %w", set.line, err))
		}
		last[set.name] = set
	}
	values = map[string]string{}
	for name, value := range s.Unit.environment {
		// A run by hand must reach the timer's cluster. The unit itself starts without a memory limit.
		if conf.IsVariable(name) || name == memoryLimit {
			values[name] = value
		}
	}
	for _, name := range s.settings() {
		values[name] = cmp.Or(getenv(name), s.Unit.environment[name])
	}
	for _, name := range slices.Sorted(maps.Keys(last)) {
		set := last[name]
		// Under systemd the file has replaced the unit's value in the environment already.
		for _, inherited := range []string{getenv(name), s.Unit.environment[name]} {
			if s.conflicts(set, inherited) {
				problems = append(problems, fmt.Errorf("line %d: %s is %.80q in the environment, as from a drop-in of the unit: "+
					"set it in one place", set.line, name, inherited))
			}
		}
		values[name] = set.value
	}
	return values, problems
}

// conflicts reports whether a line would replace an inherited value that somebody has chosen for this job.
func (s Spec) conflicts(set setting, inherited string) bool {
	isDefault := func(f Flag) bool { return f.Setting == set.name && f.Default == inherited }
	if set.name == Options && s.Unit.yieldsOptions(inherited) {
		return false
	}
	matters := slices.Contains(s.settings(), set.name) || conf.IsVariable(set.name)
	return matters && inherited != "" && inherited != set.value && !slices.ContainsFunc(s.Flags, isDefault)
}

func (s Spec) checkLine(set setting, earlier map[string]setting, named map[string]bool) error {
	known := s.settings()
	if !slices.Contains(known, set.name) && !ofAnyProgram.MatchString(set.name) && !conf.IsVariable(set.name) && !s.Unit.uses[set.name] {
		return fmt.Errorf("%s is no setting of this file, which has %s", set.name, strings.Join(known, ", "))
	}
	if set.value == "" && slices.ContainsFunc(s.Flags, func(f Flag) bool { return f.Setting == set.name }) {
		return fmt.Errorf("%s is empty", set.name)
	}
	if first, repeated := earlier[set.name]; repeated && first.value != set.value {
		return fmt.Errorf("%s would replace the value from line %d: set it once", set.name, first.line)
	}
	if name := s.swallowedSetting(set, named); name != "" {
		return fmt.Errorf("the value of %s contains %s=, which would not be set: give each setting a line of its own, and close "+
			"each quote", set.name, name)
	}
	if ofAnyProgram.MatchString(set.name) && laterFlag.MatchString(set.value) {
		return fmt.Errorf("the value of %s contains a flag, which would have no effect: put flags into %s", set.name, Options)
	}
	for _, used := range reference.FindAllStringSubmatch(set.value, -1) {
		if slices.Contains(known, used[1]) {
			return fmt.Errorf("$%s is not expanded in this file: write its value", used[1])
		}
	}
	return checkExpansions(set.value)
}

// swallowedSetting names a setting that has become a part of another setting's value, or returns "".
// The name of a directory may look like a setting, as in /lake/DATA_SOURCE=crm or /lake/SOURCE=crm.
func (s Spec) swallowedSetting(set setting, named map[string]bool) string {
	if name := ownAssignment.FindStringSubmatch(set.value); name != nil {
		return name[1]
	}
	isPath := slices.Contains(s.Args, set.name)
	for _, name := range s.settings() {
		// The job fails without an argument, so an argument cannot be lost unnoticed.
		isSet := slices.Contains(s.Args, name) || named[name]
		parts := strings.Split(set.value, name+"=")
		for _, before := range parts[:len(parts)-1] {
			beginsWord := strings.TrimRight(before, " \t\r\n") != before
			inFileName := isSet && !beginsWord && (isPath || strings.HasSuffix(before, "/"))
			if !inFileName && !strings.HasSuffix(before, "_") {
				return name
			}
		}
	}
	return ""
}

func checkExpansions(value string) error {
	for _, m := range expansion.FindAllStringSubmatch(value, -1) {
		if text := cmp.Or(m[1], m[2]); !ofWindows.MatchString(text) {
			return fmt.Errorf("%s is not expanded here: write its value, or [$] for that character in a pattern", text)
		}
	}
	return nil
}

// Ignored lists the lines that have no effect in a file with only Options, which systemd alone reads.
func Ignored(path string) ([]error, error) {
	text, err := smallfile.Read(path, maxMiB)
	if err != nil {
		return nil, err
	}
	settings, problems := parse(string(text))
	_, unused := Spec{}.merge(settings, func(string) string { return "" })
	for _, set := range settings {
		if set.exported {
			problems = append(problems, fmt.Errorf("line %d: systemd skips this line: leave out `export`", set.line))
		}
	}
	return append(problems, unused...), nil
}
