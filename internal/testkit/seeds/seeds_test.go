package seeds

import (
	"fmt"
	"strings"
	"testing"
)

// failedTest records what a test that has failed would print.
type failedTest struct {
	testing.TB
	log string
}

func (f *failedTest) Failed() bool                      { return true }
func (f *failedTest) Cleanup(run func())                { run() }
func (f *failedTest) Logf(format string, args ...any)   { f.log += fmt.Sprintf(format, args...) }
func (f *failedTest) Fatalf(format string, args ...any) { f.Logf(format, args...) }

func TestOnlyTheEnvironmentChangesTheSeeds(t *testing.T) {
	t.Setenv(Env, "")
	fixed := Rand(t).Uint64()
	if First(t) != 1 || Rand(t).Uint64() != fixed {
		t.Error("the default seeds vary")
	}
	t.Setenv(Env, "7")
	if First(t) != 7 || Rand(t).Uint64() == fixed {
		t.Errorf("%s has no effect", Env)
	}
}

func TestFailureNamesTheSeed(t *testing.T) {
	for value, want := range map[string]string{"7": "with CAPSTAN_SEED=7", "0": "positive", "x": "positive"} {
		t.Setenv(Env, value)
		reported.Clear()
		f := &failedTest{TB: t}
		First(f)
		if !strings.Contains(f.log, want) {
			t.Errorf("%s=%s: the log is %q, want %q", Env, value, f.log, want)
		}
	}
}
