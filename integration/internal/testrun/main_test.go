package main

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
)

func TestMain(m *testing.M) {
	superviseIfAsked()
	os.Exit(m.Run())
}

func wrong(t *testing.T) { t.Error("wrong result") }
func lack(t *testing.T)  { harness.Need(t, "no-such-program") }

func skipPart(t *testing.T) {
	t.Run("part", func(t *testing.T) { t.Skip("not here") })
}

// Each case misbehaves on the first attempt only, so a repetition would hide it.
var cases = map[string]struct {
	body   func(*testing.T)
	ci     string
	skips  []string
	passes bool
	prints string
}{
	"wrong":                   {body: wrong, prints: "first messages of TestSubject:\n    main_test.go"},
	"repeat":                  {body: wrong, prints: "repeat with: make tests SUITE=mount RUN='^TestSubject$$' SEED=7\n"},
	"seed":                    {body: func(t *testing.T) { t.Error("seed", os.Getenv("CAPSTAN_SEED")) }, prints: "seed 7"},
	"timeout":                 {body: func(t *testing.T) { leash.Timeoutf(t, "too slow") }, prints: "goroutine dumps are in /"},
	"missing program in CI":   {body: lack, ci: "true"},
	"missing program at home": {body: lack, passes: true, prints: "skipped TestSubject: needs no-such-program: apt-get install"},
	"expected skip":           {body: skipPart, skips: []string{"TestSubject/*"}, passes: true},
	"unexpected skip":         {body: skipPart, skips: []string{"TestSubject"}, prints: "skips.txt: TestSubject/part"},
}

func TestSubject(t *testing.T) {
	name := os.Getenv("TESTRUN_CASE")
	if name == "" {
		t.Skip("runs as a child of the other tests")
	}
	if err := os.Mkdir("attempted", 0o700); err == nil {
		cases[name].body(t)
	} else if !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
}

// fakeRoot returns a repository in which this test binary stands in for the cluster tests.
func fakeRoot(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	self, err := os.Executable()
	err = errors.Join(err, os.Mkdir(filepath.Join(root, "bin"), 0o755))
	err = errors.Join(err, os.Mkdir(filepath.Join(root, clusterDir), 0o755))
	err = errors.Join(err, os.Symlink(self, filepath.Join(root, clusterBinary)))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func subjectRunner(t *testing.T, name string, out io.Writer) runner {
	t.Setenv("TESTRUN_CASE", name)
	t.Setenv("CI", cases[name].ci)
	t.Setenv(leash.DumpsEnv, t.TempDir())
	return runner{commands: commands{root: fakeRoot(t), seed: 7}, capacity: newCapacity(1, 1),
		out: out, sample: time.Second, skips: cases[name].skips}
}

func TestVerdicts(t *testing.T) {
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			r := subjectRunner(t, name, &out)
			results, _ := r.run(mount.jobs("TestSubject"))
			if failed := r.summarize(results); (failed == 0) != tc.passes || !strings.Contains(out.String(), tc.prints) {
				t.Errorf("%d failed; want passing=%v and %q in:\n%s", failed, tc.passes, tc.prints, &out)
			}
		})
	}
}

func TestSoakGoesOnAfterAFailureAndSaysWhereItStopped(t *testing.T) {
	var out strings.Builder
	r := subjectRunner(t, "wrong", &out)
	r.commands.seed = 0
	r.over = func() bool { return strings.Contains(out.String(), "coded TestSubject") }
	results := r.soak([]search{{"a", mount.jobs("TestSubject")}, {"b", coded.jobs("TestSubject")}, {"c", moved.jobs("TestSubject")}}, 0)
	if failed := r.summarize(results); failed != 1 || len(results) != 2 {
		t.Errorf("%d of %d jobs failed, want 1 of 2", failed, len(results))
	}
	for _, want := range []string{"make soak START=c", "RUN='^TestSubject$$' SEED="} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}

func TestAStuckTestIsToldFromASlowOne(t *testing.T) {
	var start time.Time
	for used, want := range map[time.Duration]bool{400 * time.Millisecond: true, 600 * time.Millisecond: false} {
		samples := []cpuSample{
			{start, map[int]time.Duration{1: time.Hour}},
			{start.Add(10 * time.Second), map[int]time.Duration{1: time.Hour + used, 2: 0}},
		}
		if got := wereIdle(samples); got != want {
			t.Errorf("%v of CPU time in 10 s: idle is %v", used, got)
		}
	}
}

// A daemon leaves its parent and its session. Its CPU time must count for the job all the same.
func TestSupervisorAdoptsDaemons(t *testing.T) {
	harness.Need(t, "setsid")
	const script = `setsid -f sh -c 'echo $$; ulimit -t 1; while :; do :; done'; exit 3`
	var out strings.Builder
	cmd := supervised(command{args: []string{"sh", "-c", script}}, &out)
	exit, failed := errors.AsType[*exec.ExitError](cmd.Run())
	if !failed || exit.ExitCode() != 3 {
		t.Fatalf("the supervisor ended with %v, want the command's status 3:\n%s", exit, &out)
	}
	if used := exit.UserTime() + exit.SystemTime(); used < 300*time.Millisecond {
		t.Errorf("%v of CPU time were counted, and the daemon used a second", used)
	}
	daemon, err := strconv.Atoi(strings.TrimSpace(out.String()))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(daemon, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("the daemon outlives its job: %v", err)
	}
}

func TestNoArgumentIsIgnored(t *testing.T) {
	_, err := options{}.selectJobs([]string{"quick", "rest"})
	if err == nil || err.Error() != "quick cannot be combined with rest" {
		t.Errorf("the error is %v", err)
	}
}
