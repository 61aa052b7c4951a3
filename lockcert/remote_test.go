package lockcert

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// playRemoteParts lets the test binary be a launch command, "relay HOST COMMAND…", and sets up the
// agents and workers behind it as their environment says.
func playRemoteParts() {
	check := func(err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	if len(os.Args) > 3 && os.Args[1] == "relay" {
		check(relay(os.Args[2], os.Args[3:]))
		os.Exit(0)
	}
	if len(os.Args) != 3 || os.Args[1] != Verb {
		return
	}
	if path := os.Getenv("TEST_PIDS"); path != "" {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
		check(err)
		_, err = fmt.Fprintln(f, os.Getpid())
		check(errors.Join(err, f.Close()))
	}
	switch os.Getenv("TEST_HOST") {
	case "nobody":
		check(syscall.Setuid(65534))
	case "newer":
		check(serveAgent(protocolVersion + 1))
		os.Exit(0)
	}
}

const (
	testPatience = time.Second
	testStall    = 2*testPatience + 2*time.Second // longer than a race waits
)

// relay runs a command behind a link that the host's name describes.
func relay(host string, argv []string) error {
	fmt.Print("Welcome to ", host, "\nno newline: ")
	if host == "far" && hasTimeNamespaces() {
		argv = append([]string{"unshare", "--time", "--monotonic", "100000", "--fork"}, argv...)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "TEST_HOST="+host), os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	delay := func(direction string) func(int) time.Duration {
		return func(line int) time.Duration {
			if host == fmt.Sprint("stall-", direction, "-", line) {
				return testStall
			}
			return map[string]time.Duration{"far-up": 3 * time.Millisecond, "far-down": time.Millisecond,
				"moon-up": 60 * time.Millisecond}[host+"-"+direction]
		}
	}
	go delayLines(in, os.Stdin, delay("down"))
	delayLines(os.Stdout, out, delay("up"))
	return cmd.Wait()
}

func hasTimeNamespaces() bool {
	return exec.Command("unshare", "--time", "--fork", "true").Run() == nil
}

func delayLines(w io.WriteCloser, r io.Reader, delay func(line int) time.Duration) {
	type line struct {
		text string
		due  time.Time
	}
	lines := make(chan line, 1<<16)
	go func() {
		defer close(lines)
		for s, n := bufio.NewScanner(r), 0; s.Scan(); n++ {
			lines <- line{s.Text(), time.Now().Add(delay(n))}
		}
	}()
	for l := range lines {
		time.Sleep(time.Until(l.due))
		if _, err := fmt.Fprintln(w, l.text); err != nil {
			break
		}
	}
	_ = w.Close()
}

// overRelay returns a run on one directory through the given hosts; "" is this one.
func overRelay(t *testing.T, hosts ...string) (cfg Config, dir string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir = filepath.Join(t.TempDir(), `-a b:/$(false)'"`)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	cfg = Config{Launch: self + " relay", RemoteBinary: self, Seed: nextSeed(t), Slice: 30 * time.Millisecond, Grace: 10 * time.Millisecond}
	for _, host := range hosts {
		cfg.Dirs = append(cfg.Dirs, strings.TrimPrefix(host+":"+dir, ":"))
	}
	return cfg, dir
}

func mustConform(t *testing.T, cfg Config) {
	t.Helper()
	cfg.Patience = cmp.Or(cfg.Patience, longPatience)
	rep, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := rep.WriteMatrix(&text); err != nil || !rep.Conformant() || strings.Contains(text.String(), "undecided") {
		t.Fatalf("%v\n%s", err, &text)
	}
}

func mustBeEmpty(t *testing.T, dir string) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestLatencyAndSkewFailNoCheck(t *testing.T) {
	t.Parallel()
	t.Log("the far host has another clock:", hasTimeNamespaces())
	cfg, dir := overRelay(t, "", "far", "near")
	cfg.Only = []string{"posix", "flock/fork", "names/history", "names/replace", "names/excl", "dir/list", "data/history",
		"data/append", "attr/blocks", "attr/atime", "attr/future-mtime", "perm"}
	mustConform(t, cfg)
	mustBeEmpty(t, dir)
}

func TestStalledLinkFailsNoCheck(t *testing.T) {
	t.Parallel()
	// The numbers are lines of the link: one in a scene, and one in the middle of a race.
	runs := map[string]string{"stall-up-30": "flock/exclusion", "stall-down-15": "flock/exclusion",
		"stall-up-90": "flock/counter", "stall-down-70": "flock/counter"}
	took := make(chan time.Duration, len(runs))
	for host, check := range runs {
		go func() {
			began := time.Now()
			t.Run(host, func(t *testing.T) {
				cfg, _ := overRelay(t, "", host)
				cfg.Only, cfg.Patience = []string{check}, testPatience
				mustConform(t, cfg)
			})
			took <- time.Since(began)
		}()
	}
	for range runs {
		if <-took < testStall {
			t.Error("a run ended before its link stalled")
		}
	}
}

func TestWrongImplementationsAreCaughtOnOtherHosts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ host, wrong, check, detail string }{
		{"far", "two-writers", "posix/history", "not linearizable"},
		{"far", "two-writers", "flock/counter", "counter"},
		{"far", "stale-read", "data/history", ""},
		{"far", "lost-wakeup", "flock/blocking", "has not returned"},
		{"moon", "two-writers", "flock/blocking", "must wait"}, // the reply takes longer than the grace
	} {
		cfg, _ := overRelay(t, c.host, "near")
		cfg.wrong, cfg.Only, cfg.Minutes, cfg.Patience = c.wrong, []string{c.check}, 0.5, testPatience
		cfg.Enough = func(r *Report) bool { return !r.Conformant() }
		rep, err := Run(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if f := rep.Failures(); len(f) == 0 || len(f[0].Trace) == 0 || !strings.Contains(f[0].Detail, c.detail) {
			t.Errorf("%s under %s: %+v", c.check, c.wrong, f)
		}
	}
}

// flock/failover runs its command while the first worker holds a lock. If that worker dies, others
// get the lock.
func TestLostWorkerIsNoVerdict(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, host, signal string
		process            int // in the order of their start
		want               string
	}{
		{"local worker killed", "", "KILL", 1, "a worker has ended unexpectedly (signal: killed)"},
		{"worker killed", "near", "KILL", 2, "a worker has ended unexpectedly (signal: killed)"},
		{"idle worker killed", "near", "KILL", 4, "a worker has ended unexpectedly (signal: killed)"},
		{"worker hangs", "near", "STOP", 2, "worker A has not answered"},
		{"agent killed", "near", "KILL", 1, "the connection was lost"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cfg, dir := overRelay(t, c.host, "other")
			pids := filepath.Join(t.TempDir(), "pids")
			cfg.Worker = []string{"env", "TEST_PIDS=" + pids, cfg.RemoteBinary, Verb}
			cfg.Launch = fmt.Sprintf(`env TEST_PIDS="$([ {host} = other ] || echo %s)" %s {host}`, pids, cfg.Launch)
			cfg.Only, cfg.Disturb = []string{"flock/failover"}, fmt.Sprintf("kill -%s $(sed -n %dp %s)", c.signal, c.process, pids)
			cfg.Enough = func(*Report) bool { return true } // the pid is good for one signal only
			if c.name == "worker killed" {                  // as if the agent had already written to its pipe
				cfg.Disturb = fmt.Sprintf("kill -PIPE $(sed -n 1p %s); sleep 0.2; %s", pids, cfg.Disturb)
			}
			if c.signal == "STOP" {
				cfg.HostTimeout = 4 * time.Second
				cfg.Disturb += fmt.Sprintf("; while grep -q '^State:.[RSD]' /proc/$(sed -n 2p %s)/status; do sleep 0.01; done", pids)
			}
			rep, err := Run(t.Context(), cfg)
			if !errors.Is(err, ErrSetup) || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("err = %v, want %q", err, c.want)
			}
			if len(rep.Results) > 0 || rep.Conformant() {
				t.Errorf("a verdict: %+v", rep)
			}
			mustBeEmpty(t, dir)
			mustEnd(t, pids)
		})
	}
}

// mustEnd waits until the processes in a file have ended.
func mustEnd(t *testing.T, pids string) {
	t.Helper()
	text, err := os.ReadFile(pids)
	if err != nil {
		t.Fatal(err)
	}
	for pid := range strings.FieldsSeq(string(text)) {
		testkit.Await(t, "the end of process "+pid, func() bool {
			args, err := os.ReadFile("/proc/" + pid + "/cmdline")
			return err != nil || !strings.Contains(string(args), Verb)
		})
	}
}

func TestHostThatCannotStartSaysWhy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ host, launch, binary, want string }{
		{"near", "", "/no/capstan", "no such file"},
		{"near", "no-such-launcher", "", "not found"},
		{"near", `sh -c 'echo invalid character >&2; exit 1'`, "", `must be of this version: the launch command ended with exit status 1; it said "invalid character"`},
		{"newer", "", "", "speaks lockcert protocol " + strconv.Itoa(protocolVersion+1)},
		{"near", `sh -c 'exec sleep 60'`, "", "has not started after"},
		{"near", "", "capstan;true", "may have only"},
		{"near", "", "-x", "may have only"},
	} {
		cfg, dir := overRelay(t, "", c.host)
		cfg.Launch, cfg.RemoteBinary = cmp.Or(c.launch, cfg.Launch), cmp.Or(c.binary, cfg.RemoteBinary)
		if strings.Contains(c.launch, "sleep") {
			cfg.Dirs, cfg.HostTimeout = cfg.Dirs[1:], 200*time.Millisecond
		}
		if _, err := Run(t.Context(), cfg); !errors.Is(err, ErrSetup) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		mustBeEmpty(t, dir)
	}
}

func TestUsersWhoCannotShareFilesAreRefused(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to act as another user: run the tests with sudo")
	}
	t.Parallel()
	cfg, dir := overRelay(t, "near", "nobody")
	if err := os.Chmod(filepath.Dir(t.TempDir()), 0o755); err != nil {
		t.Fatal(err)
	}
	cfg.Only = []string{"flock/exclusion"}
	if _, err := Run(t.Context(), cfg); !errors.Is(err, ErrSetup) || !strings.Contains(err.Error(), "uid 65534") {
		t.Errorf("err = %v", err)
	}
	mustBeEmpty(t, dir)
}
