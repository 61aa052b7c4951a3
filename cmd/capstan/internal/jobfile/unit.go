package jobfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// askFor limits the wait for systemd.
const askFor = 20 * time.Second

// Unit is what the unit of a job and its drop-ins add to the file.
type Unit struct {
	environment map[string]string
	uses        map[string]bool // the variables in its commands
	directory   string
	commands    [][]string // the words of each ExecStart

	instance, fragment        string // the job's name, and the unit's own file
	dropIns, environmentFiles []string
	hidden                    []string // drop-ins for all jobs, whose names the job's own have too
	slip                      error    // in those, by which systemd drops a setting
	intents                   []intent
}

// AskSystemd describes the unit of a job. That is empty for a file that no unit reads, and without systemd.
func (s Spec) AskSystemd(ctx context.Context, job string) (Unit, error) {
	job, given := s.Locate(job)
	_, file := s.Locate(job)
	if full, err := filepath.Abs(given); err != nil || full != file {
		return Unit{}, err
	}
	if _, err := os.Stat("/run/systemd/system"); errors.Is(err, fs.ErrNotExist) {
		return Unit{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	name := fmt.Sprintf("capstan-%s@%s.service", s.Verb, job)
	const properties = "Environment,EnvironmentFiles,FragmentPath,DropInPaths,WorkingDirectory," +
		"ExecCondition,ExecStartPre,ExecStart,ExecStartPost,ExecStop,ExecStopPost"
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property", properties, "--", name).Output()
	if err != nil {
		return Unit{}, fmt.Errorf("ask systemd for the drop-ins of %q: %w", name, err)
	}
	unit, err := parseUnit(string(out))
	if err == nil {
		unit.instance = job
		unit.addUnloaded(fmt.Sprintf("capstan-%s@.service", s.Verb), name)
		unit.slip = s.readDropIns(&unit, file)
	}
	return unit, err
}

// addUnloaded adds the drop-ins that systemd will find at its next reload. It goes by their names, as systemd does.
func (u *Unit) addUnloaded(units ...string) {
	for _, unit := range slices.Backward(units) {
		dir := "/etc/systemd/system/" + unit + ".d"
		entries, _ := os.ReadDir(dir) // most units have none
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			i := slices.IndexFunc(u.dropIns, func(loaded string) bool { return filepath.Base(loaded) == e.Name() })
			switch {
			case !strings.HasSuffix(e.Name(), ".conf") || e.Name()[0] == '.':
			case i < 0:
				u.dropIns = append(u.dropIns, path)
			case u.dropIns[i] != path && !isMask(u.dropIns[i]):
				u.hidden = append(u.hidden, path)
			}
		}
	}
	slices.SortStableFunc(u.dropIns, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
}

// isMask reports whether a drop-in is empty or a link to /dev/null, which hides another on purpose.
func isMask(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() == 0
}

// parseUnit reads the output of `systemctl show`.
func parseUnit(text string) (Unit, error) {
	u := Unit{environment: map[string]string{}, uses: map[string]bool{}}
	for line := range strings.Lines(text) {
		switch property, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "="); property {
		case "Environment":
			assignments, err := splitWords(value)
			if err != nil {
				return Unit{}, fmt.Errorf("the unit's environment: %w", err)
			}
			for _, assignment := range assignments {
				name, value, _ := strings.Cut(assignment, "=")
				u.environment[name] = value
			}
		case "EnvironmentFiles":
			file, _, _ := strings.Cut(value, " (ignore_errors=")
			u.environmentFiles = append(u.environmentFiles, file)
		case "DropInPaths":
			var err error
			if u.dropIns, err = splitWords(value); err != nil {
				return Unit{}, fmt.Errorf("the unit's drop-ins: %w", err)
			}
		case "FragmentPath":
			u.fragment = value
		case "WorkingDirectory":
			u.directory = strings.TrimPrefix(value, "!")
		case "ExecStart":
			u.commands = append(u.commands, strings.Fields(value))
			fallthrough
		default:
			for _, used := range reference.FindAllStringSubmatch(value, -1) {
				u.uses[used[1]] = true
			}
		}
	}
	return u, nil
}

// start returns the words of the command that runs the job, with its variables expanded. The job reads Options itself.
func (u Unit) start() []string {
	words := slices.Concat(u.commands...)
	for _, command := range u.commands {
		if slices.ContainsFunc(command, func(word string) bool { return word == "--job" || strings.HasPrefix(word, "--job=") }) {
			words = command
			break
		}
	}
	return u.expand(words)
}

func (u Unit) expand(words []string) []string {
	return strings.Fields(os.Expand(strings.Join(words, " "), func(name string) string {
		if name == Options {
			return ""
		}
		return cmp.Or(u.environment[name], "$"+name)
	}))
}

// StartFlags lists the long flags of the unit's command, without their dashes and values.
func (u Unit) StartFlags() (names []string) {
	for _, word := range u.start() {
		if flag, isFlag := strings.CutPrefix(word, "--"); isFlag {
			name, _, _ := strings.Cut(flag, "=")
			names = append(names, name)
		}
	}
	return names
}

// absolute counts a path from where the unit runs, so that a preview means the same files as the timer.
func (u Unit) absolute(file string) string {
	if file == "" || file == "-" || path.IsAbs(file) {
		return file
	}
	return path.Join("/", u.directory, file)
}

// withAbsolutePaths applies that to the flags among words that name a file to read.
func (u Unit) withAbsolutePaths(words []string) []string {
	for i, word := range words {
		switch flag, value, glued := strings.Cut(word, "="); {
		case flag != "--exclude-from" && flag != "--conf":
		case glued:
			words[i] = flag + "=" + u.absolute(value)
		case i+1 < len(words) && !strings.HasPrefix(words[i+1], "-"):
			words[i+1] = u.absolute(words[i+1])
		}
	}
	return words
}
