package main

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
)

// result is how a job ended.
type result struct {
	job
	wall, cpu time.Duration
	repeat    string // the command line for that
	output    string // in the format of go test -v
	err       error
	idle      bool // it timed out while none of its processes worked
}

var (
	failLine    = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	skipLine    = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)`)
	dumpsLine   = regexp.MustCompile(leash.DumpsMark + `\S+`)
	switchLine  = regexp.MustCompile(`^=== [A-Z]+ +(\S+)`)
	logLine     = regexp.MustCompile(`^ +\S+\.go:\d+: (.*)`)
	cleanupLine = regexp.MustCompile(`^ +(among|leash)\.go:`)
)

// tests returns the names in the lines of one kind.
func (r result) tests(line *regexp.Regexp) (names []string) {
	for _, m := range line.FindAllStringSubmatch(r.output, -1) {
		names = append(names, m[1])
	}
	return names
}

// checkSkips returns an error if a test was skipped that none of the patterns allows.
func (r result) checkSkips(allowed []string) error {
	unexpected := slices.DeleteFunc(r.tests(skipLine), func(name string) bool {
		return slices.ContainsFunc(allowed, func(pattern string) bool {
			matches, err := path.Match(pattern, name)
			return err == nil && matches
		})
	})
	if len(unexpected) == 0 {
		return nil
	}
	return fmt.Errorf("skipped, but not in %s: %s", skipsFile, strings.Join(unexpected, " "))
}

// skips names each skipped test with its reason: the last thing that it logged, apart from the
// messages of the harness's cleanup.
func (r result) skips() (lines []string) {
	reasons, current := map[string]string{}, ""
	for line := range strings.Lines(r.output) {
		if m := switchLine.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if m := logLine.FindStringSubmatch(line); m != nil && !cleanupLine.MatchString(line) {
			reasons[current] = m[1]
		}
	}
	for _, name := range r.tests(skipLine) {
		lines = append(lines, fmt.Sprintf("skipped %s: %s", name, reasons[name]))
	}
	return lines
}

// firstMessages repeats what the tests that failed logged first, and what they logged last. The reason of
// a failure is among those messages, while the end of the output is the daemons' logs.
func (r result) firstMessages() string {
	const most, longest = 8, 400
	failed := r.tests(failLine)
	var lines []string
	current := ""
	for line := range strings.Lines(r.output) {
		if m := switchLine.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if logLine.MatchString(line) && slices.Contains(failed, current) {
			lines = append(lines, fmt.Sprintf("%.*s\n", longest, strings.TrimSuffix(line, "\n")))
		}
	}
	if len(lines) > 2*most {
		lines = slices.Replace(lines, most, len(lines)-most, "    ...\n")
	}
	return "first messages of " + r.name + ":\n" + strings.Join(lines, "")
}

// dumps says where the goroutine dumps of a time-out are.
func (r result) dumps() string { return dumpsLine.FindString(r.output) }

func (r result) skipped() bool { return r.err == nil && slices.Contains(r.tests(skipLine), r.name) }

func (r result) summary() string {
	status, cause := "ok", ""
	switch {
	case r.err != nil && r.idle:
		status = "FAIL"
		cause = " (it timed out while its processes were idle, as in a deadlock; " + r.dumps() + ")"
	case r.err != nil:
		status = "FAIL"
		cause = fmt.Sprintf(" (%v)", r.err)
	case r.skipped():
		status = "skip"
	}
	return fmt.Sprintf("%-4s %6.1fs %6.1fs CPU  %v%s\n", status, r.wall.Seconds(), r.cpu.Seconds(), r.job, cause)
}
