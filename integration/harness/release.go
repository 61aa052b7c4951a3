package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// noHistory is the exit status of .ci/release-binary in a shallow clone or a source archive.
const noHistory = 3

// Releases lists the released versions, oldest first.
var Releases = []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"}

var buildReleases = sync.OnceValues(func() ([]string, error) {
	if bins := os.Getenv("CAPSTAN_RELEASE_BIN"); bins != "" {
		return filepath.SplitList(bins), nil
	}
	gomod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOMOD: %w", err)
	}
	var stderr bytes.Buffer
	cmd := exec.Command(filepath.Join(filepath.Dir(string(gomod)), ".ci", "release-binary"), Releases...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
})

// BinaryOf returns one of the Releases, built from the git history and kept in the user's cache
// directory. $CAPSTAN_RELEASE_BIN may list their binaries instead, separated by colons.
func BinaryOf(t testing.TB, version string) string {
	t.Helper()
	bins, err := buildReleases()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == noHistory {
		Missing(t, "git and the commits of the releases", "apt-get install git; git fetch --unshallow")
	}
	if err != nil {
		t.Fatal(err)
	}
	i := slices.Index(Releases, version)
	if i < 0 || i >= len(bins) {
		t.Fatalf("no binary of version %s among %q", version, bins)
	}
	return bins[i]
}

// ReleaseBinary returns the first release, version 0.1.0.
func ReleaseBinary(t testing.TB) string {
	t.Helper()
	return BinaryOf(t, Releases[0])
}

// WithBinary starts the cluster with another binary than Binary.
func WithBinary(bin string) Option { return func(o *options) { o.bin = bin } }

// UseBinary selects the binary for the commands, daemons and mounts that start after the call.
func (c *Cluster) UseBinary(bin string) { c.bin = bin }
