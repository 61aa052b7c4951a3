package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
	"github.com/capstan-fs/capstan/integration/leash"
)

// result is how a row ended. Its times are those of this run.
type result struct {
	testplan.Row
	output string // in the format of go test -v
	err    error
	idle   bool // it timed out while none of its processes worked
}

var (
	failLine    = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	skipLine    = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)`)
	timeoutLine = regexp.MustCompile(`(?m)^` + leash.TimeoutMark + `(\S+)`)
	dumpsLine   = regexp.MustCompile(leash.DumpsMark + `\S+`)
	crashLine   = regexp.MustCompile(`(?m)^ *(panic: |fatal error: |WARNING: DATA RACE)`)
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

// onlyTimedOut reports whether time-outs account for every failure. A time-out fails its test,
// the tests above it and the subtests that were still to finish, but no sibling.
func (r result) onlyTimedOut() bool {
	failed, timedOut := r.tests(failLine), r.tests(timeoutLine)
	if r.err == nil || r.Suite == testplan.Make || len(failed) == 0 || crashLine.MatchString(r.output) {
		return false
	}
	for _, f := range failed {
		explains := func(t string) bool {
			return slices.Contains(failed, t) && (strings.HasPrefix(f+"/", t+"/") || strings.HasPrefix(t, f+"/"))
		}
		if !slices.ContainsFunc(timedOut, explains) {
			return false
		}
	}
	return true
}

// skips names each skipped test with its reason: the last thing that it logged, apart from the
// messages of the harness's cleanup.
func (r result) skips() (lines []string) {
	if !r.Suite.Cluster() {
		return nil
	}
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

// firstMessages repeats what the tests that failed logged first. The reason of a failure is among
// that, while the end of the output is the daemons' logs.
func (r result) firstMessages() string {
	const most, longest = 8, 400
	failed := r.tests(failLine)
	var lines []string
	current := ""
	for line := range strings.Lines(r.output) {
		if m := switchLine.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if logLine.MatchString(line) && slices.Contains(failed, current) && len(lines) < most {
			lines = append(lines, fmt.Sprintf("%.*s\n", longest, strings.TrimSuffix(line, "\n")))
		}
	}
	return "first messages of " + r.Name + ":\n" + strings.Join(lines, "")
}

// dumps says where the goroutine dumps of a time-out are.
func (r result) dumps() string { return dumpsLine.FindString(r.output) }

func (r result) skipped() bool { return r.err == nil && slices.Contains(r.tests(skipLine), r.Name) }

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
	return fmt.Sprintf("%-4s %6.1fs %v%s\n", status, r.Wall.Seconds(), r.Key, cause)
}
