package secret

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func list(t *testing.T, lines ...string) List {
	t.Helper()
	l, err := Parse(strings.Join(lines, "\r\n\n"))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestTheFirstSecretSealsAndAllOpen(t *testing.T) {
	old, next := New(), New()
	sealed, err := list(t, old, next).Seal([]byte("data"))
	if err != nil {
		t.Fatal(err)
	}
	if data, err := list(t, next, " "+old).Open(sealed); err != nil || string(data) != "data" {
		t.Errorf("with the second secret: %q, %v", data, err)
	}
	if _, err := list(t, next).Open(sealed); !errors.Is(err, ErrNoMatch) {
		t.Errorf("without the secret: %v", err)
	}
	sealed[len(sealed)-1] ^= 1
	if _, err := list(t, old).Open(sealed); err == nil || errors.Is(err, ErrNoMatch) {
		t.Errorf("with a flipped bit: %v", err)
	}
}

// Key files record fingerprints, so they must never change.
func TestOnlyAStableFingerprintIsPrinted(t *testing.T) {
	l := list(t, strings.Repeat("x", 32))
	if got, want := fmt.Sprintf("%v %#v %s", l, l, l.Current()), strings.TrimSpace(strings.Repeat("af0b379801a7370d ", 3)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBadSourcesAreExplainedWithoutTheirContent(t *testing.T) {
	const hidden = "hunter2"
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	for source, want := range map[Source]string{
		hidden:                                    "must be file:",
		"file:" + hidden:                          "must be file:",
		"command: ":                               "must be file:",
		"file:/nowhere":                           "no such file",
		Source("file:" + fifo):                    "not a regular file",
		"command:true " + hidden:                  "it is empty",
		"command:echo " + hidden:                  "32 to 1024 characters",
		"command:printf '%040d\\1' 1":             "printable ASCII",
		"command:seq -f %040g 9":                  "more than 8 secrets",
		"command:yes " + hidden + " | head -9999": "more than 16 KiB",

		"command:echo " + hidden + "; echo denied >&2; false": `exit status 1, and said "denied"`,
	} {
		_, err := source.Read(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), hidden) {
			t.Errorf("%s: got %v, want %q", source, err, want)
		}
	}
}

func TestAFileAndACommandGiveTheSameSecret(t *testing.T) {
	text, path := New(), filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range []string{"file:" + path, "command:cat " + path + "; echo"} {
		if l, err := Source(source).Read(t.Context()); err != nil || l.Current() != list(t, text).Current() {
			t.Errorf("%s: %v, %v", source, l, err)
		}
	}
}
