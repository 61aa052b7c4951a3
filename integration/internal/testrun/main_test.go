package main

import (
	"errors"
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
	"github.com/capstan-fs/capstan/integration/internal/testplan"
	"github.com/capstan-fs/capstan/integration/leash"
)

func TestMain(m *testing.M) {
	superviseIfAsked()
	os.Exit(m.Run())
}

// samplePeriod is short, so that a case need not last long to be judged.
const samplePeriod = 100 * time.Millisecond

// judged is long enough for a verdict on idleness, even if the runner is starved for a while.
const judged = 6 * idleSamples * samplePeriod

// work keeps a core busy until the process ends.
func work() {
	go func() {
		for n := uint64(1); n != 0; {
			n++
		}
	}()
	time.Sleep(judged)
}

func timeOut(t *testing.T) {
	work()
	leash.Timeoutf(t, "too slow")
}

func wrong(t *testing.T) { t.Error("wrong result") }
func lack(t *testing.T)  { harness.Need(t, "no-such-program") }

func inTurn(steps ...func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		for _, step := range steps {
			step(t)
		}
	}
}

func subtest(name string, body func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { t.Run(name, body) }
}

func hold(t *testing.T)     { leash.Hold(t, 0, nil) }
func shareDir(t *testing.T) { leash.Dir(t, "capstan-shared") }

// Each case misbehaves on the first attempt only, so a rerun always hides it.
var cases = map[string]struct {
	body   func(*testing.T)
	ci     string
	passes bool
	prints string
}{
	"wrong":   {body: wrong, prints: "first messages of TestSubject:\n    main_test.go"},
	"repeat":  {body: wrong, prints: "repeat with: make tests SUITE=mount RUN='^TestSubject$$' SEED=7\n"},
	"timeout": {body: timeOut, passes: true, prints: "after a time-out: mount TestSubject; goroutine dumps are in /"},
	"deadlock": {prints: "while its processes were idle", body: func(t *testing.T) {
		time.Sleep(judged)
		leash.Timeoutf(t, "no answer")
	}},
	"deadline": {passes: true, prints: "repeated", body: func(t *testing.T) {
		work()
		leash.Hold(t, time.Millisecond, nil)
		for !t.Failed() {
			time.Sleep(time.Millisecond)
		}
	}},
	"timeout in subtest":      {body: subtest("a", timeOut), passes: true},
	"timeout ends a cluster":  {body: inTurn(shareDir, subtest("a", timeOut), subtest("b", wrong)), passes: true},
	"wrong then timeout":      {body: inTurn(wrong, timeOut)},
	"wrong above timeout":     {body: inTurn(hold, wrong, subtest("a", timeOut))},
	"wrong beside timeout":    {body: inTurn(subtest("a", timeOut), subtest("ab", wrong))},
	"panic after timeout":     {body: inTurn(subtest("a", timeOut), func(*testing.T) { panic("bug") })},
	"missing program in CI":   {body: lack, ci: "true"},
	"missing program at home": {body: lack, passes: true, prints: "skipped TestSubject: needs no-such-program: apt-get install"},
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
	err = errors.Join(err, os.Mkdir(filepath.Join(root, testplan.ClusterDir), 0o755))
	err = errors.Join(err, os.Symlink(self, filepath.Join(root, clusterBinary)))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestOnlyTimeoutsOfWorkingTestsAreRepeated(t *testing.T) {
	subject := testplan.NewRow(testplan.Key{Suite: testplan.Mount, Name: "TestSubject"})
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TESTRUN_CASE", name)
			t.Setenv("CI", tc.ci)
			t.Setenv(leash.DumpsEnv, t.TempDir())
			var out strings.Builder
			r := runner{commands: commands{root: fakeRoot(t), seed: 7}, capacity: newCapacity(1, 1),
				out: &out, sample: samplePeriod, rerun: true}
			failed := r.runAll(testplan.Plan{Required: testplan.Table{subject}})
			if (failed == 0) != tc.passes || !strings.Contains(out.String(), tc.prints) {
				t.Errorf("%d failed; want passing=%v and %q in:\n%s", failed, tc.passes, tc.prints, &out)
			}
		})
	}
}

// A daemon leaves its parent and its session. Its CPU time must count for the row all the same.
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
		t.Errorf("the daemon outlives its row: %v", err)
	}
}
