package integration

import (
	"debug/buildinfo"
	"os"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The tests of a mode would all pass if the mode did nothing.
func TestClusterIsWhatItsModeSays(t *testing.T) {
	c := harness.Up(t)
	config, err := conf.Load(c.Conf())
	must(t, err)
	if !config.Secure() {
		t.Error("the cluster requires no TLS")
	}
	mnt := c.Mount()
	storeAt(t, mkdir(t, mnt+"/dir")+"/file", noise(1, 1<<20), 0)
	if os.Getenv("CAPSTAN_TEST_RANKS") != "" {
		testkit.Await(t, "a directory moves", func() bool { return c.Moved() > 0 })
	}
	switch os.Getenv("CAPSTAN_TEST_MODE") {
	case "coded":
		awaitCoding(t, c, "the file is encoded", encodedAtLeast(1<<20))
		testkit.Await(t, "a new mount caches the file on its disk", func() bool {
			reader := c.Mount()
			_, err := os.ReadFile(reader + "/dir/file")
			must(t, err)
			return cacheBytes(t, c, reader, "missed") > 0
		})
	case "snapped":
		testkit.Await(t, "the first snapshot gives way to later ones", func() bool {
			snapshots, err := os.ReadDir(mnt + "/.snap")
			must(t, err)
			return len(snapshots) == 2 && snapshots[0].Name() != "0" && snapshots[1].Name() != "0"
		})
	case "raced":
		info, err := buildinfo.ReadFile(harness.Binary(t))
		must(t, err)
		if !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
			t.Errorf("%s has no race detector", harness.Binary(t))
		}
	}
}
