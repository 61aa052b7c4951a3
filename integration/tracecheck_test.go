package integration

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// recording is a running `capstan trace` of all ranks.
type recording struct {
	t    *testing.T
	c    *harness.Cluster
	path string
	cmd  *exec.Cmd
}

// recordTrace returns when the trace has begun. Its file is kept with the cluster's.
func recordTrace(t *testing.T, c *harness.Cluster) *recording {
	t.Helper()
	f, err := os.CreateTemp(c.Dir, "trace-*.jsonl")
	must(t, err)
	r := &recording{t, c, f.Name(), exec.CommandContext(t.Context(), harness.Binary(t), "trace", "--for", "0", "--conf", c.Conf())}
	r.cmd.Stdout, r.cmd.Stderr = f, os.Stderr
	must(t, r.cmd.Start())
	must(t, f.Close())
	testkit.Await(t, "the trace begins", func() bool {
		info, err := os.Stat(r.path)
		return err == nil && info.Size() > 0
	})
	return r
}

func (r *recording) stop() {
	r.t.Helper()
	if r.cmd.ProcessState != nil {
		return
	}
	must(r.t, r.cmd.Process.Signal(os.Interrupt))
	if err := r.cmd.Wait(); err != nil { // the end line has the reason, so the check reports it
		r.t.Log("trace:", err)
	}
}

// check stops the recording, and returns what `trace --check` says.
func (r *recording) check() (string, error) {
	r.t.Helper()
	r.stop()
	out, err := r.c.Run("trace", "--check", r.path)
	r.t.Logf("trace --check %s: %s", r.path, strings.TrimSpace(out))
	return out, err
}

// A killed rank ends a recording, and a starved recorder may fall behind. What it has is still checked.
var traceLacksEvents = regexp.MustCompile(`the recording broke off|events were dropped|events are missing`)

func (r *recording) mustBeLegal() {
	r.t.Helper()
	if out, err := r.check(); err != nil && (exitCode(err) != 2 || !traceLacksEvents.MatchString(out)) {
		r.t.Errorf("the trace is not legal: %v: %s", err, out)
	}
}

func TestEditedTracesAreRefused(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	a, b := c.Mount(), c.Mount()
	must(t, os.WriteFile(a+"/f", []byte("data"), 0o644))
	r := recordTrace(t, c)
	for _, mount := range []string{a, b, a} {
		_, err := os.Stat(b + "/f")
		must(t, err)
		must(t, os.Chmod(mount+"/f", 0o600))
	}
	if out, err := r.check(); err != nil {
		t.Fatal(err, out)
	}
	recorded, err := os.ReadFile(r.path)
	must(t, err)
	replace := func(pattern, with string) []byte {
		return regexp.MustCompile(pattern).ReplaceAll(recorded, []byte(with))
	}
	for _, e := range []struct {
		text   []byte
		status int
		want   string
	}{
		{replace(`"from":"sync","to":"sync\\u003elock"`, `"from":"sync","to":"xlock"`), 1, " in sync: it moves to xlock"},
		{replace(`"kind":"(update|release|drop)"`, `"kind":"park"`), 1, " holds "}, // no revoke is answered
		{replace(`(?m)^\{"seq":3,.*\n`, ""), 2, "event 4 instead of 3"},
		{replace(`(?m)^\{"kind":"end".*\n`, ""), 2, "without an end line"},
		{recorded[:bytes.LastIndex(recorded, []byte(`"ino"`))], 2, "cut off"},
		{nil, 2, "empty"},
	} {
		path := filepath.Join(c.Dir, "edited.jsonl")
		must(t, os.WriteFile(path, e.text, 0o644))
		if out, err := c.Run("trace", "--check", path); exitCode(err) != e.status || !strings.Contains(out, e.want) {
			t.Errorf("want status %d and %q: %v: %s", e.status, e.want, err, out)
		}
	}
}
