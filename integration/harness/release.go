package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// noHistory is the exit status of .ci/release-binary in a shallow clone or a source archive.
const noHistory = 3

var buildRelease = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("CAPSTAN_RELEASE_BIN"); bin != "" {
		return bin, nil
	}
	gomod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	var stderr bytes.Buffer
	cmd := exec.Command(filepath.Join(filepath.Dir(string(gomod)), ".ci", "release-binary"))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
})

// ReleaseBinary is $CAPSTAN_RELEASE_BIN, or release c03c92e built from the git history and kept in
// the user's cache directory.
func ReleaseBinary(t testing.TB) string {
	t.Helper()
	bin, err := buildRelease()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == noHistory {
		Missing(t, "git and commit c03c92e", "apt-get install git; git fetch --unshallow")
	}
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// WithBinary starts the cluster with another binary than Binary.
func WithBinary(bin string) Option { return func(o *options) { o.bin = bin } }

// UseBinary selects the binary for the commands, daemons and mounts that start after the call.
func (c *Cluster) UseBinary(bin string) { c.bin = bin }
