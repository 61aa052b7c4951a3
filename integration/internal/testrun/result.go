package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
)

// result is how the process of one top-level test ended.
type result struct {
	name   string
	output string // in the format of go test -v
	err    error
	took   time.Duration
}

var (
	failLine    = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
	skipLine    = regexp.MustCompile(`(?m)^ *--- SKIP: (\S+)`)
	timeoutLine = regexp.MustCompile(`(?m)^` + leash.TimeoutMark + `(\S+)`)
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
	if r.err == nil || len(failed) == 0 || crashLine.MatchString(r.output) {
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

// firstMessages repeats what a test logged first. The reason of a failure is among that, while the
// end of the output is the daemons' logs.
func (r result) firstMessages() string {
	const most = 8
	var lines []string
	for line := range strings.Lines(r.output) {
		if logLine.MatchString(line) && len(lines) < most {
			lines = append(lines, line)
		}
	}
	return "first messages of " + r.name + ":\n" + strings.Join(lines, "")
}

func (r result) summary() string {
	status, cause := "ok", ""
	switch {
	case r.err != nil:
		status, cause = "FAIL", fmt.Sprintf(" (%v)", r.err)
	case slices.Contains(r.tests(skipLine), r.name):
		status = "skip"
	}
	return fmt.Sprintf("%-4s %6.1fs %s%s", status, r.took.Seconds(), r.name, cause)
}
