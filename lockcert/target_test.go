package lockcert

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTargets(t *testing.T) {
	here := t.TempDir()
	t.Chdir(here)
	for _, dir := range []string{"a:b", "old:/dir", "x/y:/z"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for _, arg := range []string{dir, filepath.Join(here, dir)} {
			if got, err := parseTarget(arg); err != nil || got.host != "" || got.dir != filepath.Join(here, dir) {
				t.Errorf("the local directory %q is %+v, %v", arg, got, err)
			}
		}
	}
	for arg, want := range map[string][2]string{
		"node-1.site:/mnt":       {"node-1.site", "/mnt"},
		"me@corp@node:/":         {"me@corp@node", "/"},
		"old:/other":             {"old", "/other"},
		"[fd00::2]:/mnt":         {"fd00::2", "/mnt"},
		"me@[fe80::1%eth0]:/mnt": {"me@fe80::1%eth0", "/mnt"},
		"::1:/mnt":               {"::1", "/mnt"},
		"node:/a b/$(x):/-y'":    {"node", "/a b/$(x):/-y'"},
	} {
		if got, err := parseTarget(arg); err != nil || [2]string{got.host, got.dir} != want {
			t.Errorf("%q is %+v, %v; want %q", arg, got, err, want)
		}
	}
	for arg, want := range map[string]string{
		"-oX=y:/mnt":        "neither a name",
		"me@-x:/mnt":        "neither a name",
		"-l@node:/mnt":      "user name",
		"a;b:/mnt":          "neither a name",
		"a b:/mnt":          "neither a name",
		"node\n:/mnt":       "neither a name",
		"[fe80::1%$x]:/mnt": "neither a name",
		"node:22:/mnt":      "port",
		":/mnt":             "neither a name",
		"node:mnt":          "absolute path",
		"./node:/mnt":       "no such file",
	} {
		if got, err := parseTarget(arg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %+v, %v; want an error with %q", arg, got, err, want)
		}
	}
}

func TestLinesSurviveNoise(t *testing.T) {
	data := bytes.Repeat([]byte("\x00\xff\r\n~.\x03"), 1000)
	var sent, received, noise bytes.Buffer
	if _, err := (lineWriter{&sent, fromAgent}).Write(data); err != nil {
		t.Fatal(err)
	}
	received.WriteString(strings.Repeat("=", 3*maxLineBytes) + "\nWelcome\n")
	for line := range strings.Lines(sent.String()) {
		received.WriteString(toAgent + "ZWNobw==\n0: " + strings.Replace(line, "\n", "\r\n", 1))
	}
	got, err := io.ReadAll(newLineReader(&received, fromAgent, &noise))
	if err != nil || !bytes.Equal(got, data) || !strings.Contains(noise.String(), "Welcome") {
		t.Errorf("%d of %d bytes, %d of noise, %v", len(got), len(data), noise.Len(), err)
	}
}
