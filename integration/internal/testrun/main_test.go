package main

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
)

func timeOut(t *testing.T) { leash.Timeoutf(t, "too slow") }
func wrong(t *testing.T)   { t.Error("wrong result") }
func lack(t *testing.T)    { harness.Need(t, "no-such-program") }

// Each case misbehaves on the first attempt only, so a rerun always hides it.
var cases = map[string]struct {
	body   func(*testing.T)
	ci     string
	passes bool
	prints string
}{
	"wrong":   {body: wrong, prints: "first messages of TestSubject:\n    main_test.go"},
	"timeout": {body: timeOut, passes: true, prints: "repeated after a time-out: TestSubject"},
	"deadline": {passes: true, prints: "repeated", body: func(t *testing.T) {
		leash.Hold(t, time.Millisecond, nil)
		for !t.Failed() {
			time.Sleep(time.Millisecond)
		}
	}},
	"timeout in subtest":      {body: func(t *testing.T) { t.Run("a", timeOut) }, passes: true},
	"wrong then timeout":      {body: func(t *testing.T) { wrong(t); timeOut(t) }},
	"wrong above timeout":     {body: func(t *testing.T) { leash.Hold(t, 0, nil); wrong(t); t.Run("a", timeOut) }},
	"wrong beside timeout":    {body: func(t *testing.T) { t.Run("a", timeOut); t.Run("ab", wrong) }},
	"panic after timeout":     {body: func(t *testing.T) { t.Run("a", timeOut); panic("bug") }},
	"missing program in CI":   {body: lack, ci: "true"},
	"missing program at home": {body: lack, passes: true, prints: "skipped TestSubject: needs no-such-program: apt-get install"},
}

func TestSubject(t *testing.T) {
	name := os.Getenv("TESTRUN_CASE")
	if name == "" {
		t.Skip("runs as a child of TestOnlyTimeoutsAreRepeated")
	}
	if err := os.Mkdir("attempted", 0o700); err == nil {
		cases[name].body(t)
	} else if !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
}

func TestOnlyTimeoutsAreRepeated(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	none := regexp.MustCompile("^$")
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TESTRUN_CASE", name)
			t.Setenv("CI", tc.ci)
			c := config{binary: self, dir: t.TempDir(), run: "TestSubject", first: none, alone: none, jobs: 1, rerun: true}
			var out strings.Builder
			if err := c.runAll(&out); (err == nil) != tc.passes || !strings.Contains(out.String(), tc.prints) {
				t.Errorf("error %v; want passing=%v and %q in:\n%s", err, tc.passes, tc.prints, &out)
			}
		})
	}
}
