package settings

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

func TestReportSaysWhatARestartWouldChange(t *testing.T) {
	path := filepath.Join(t.TempDir(), "capstan.conf")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("slow_op = '2s'")
	local, err := conf.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	tracker := NewTracker("mds", local, zerolog.Nop())
	tracker.Start(&wire.Settings{Entries: []wire.Setting{{Name: "object_size", Value: "1MiB"}}})
	var applied *conf.Config
	tracker.OnChange(func(c *conf.Config) { applied = c })
	tracker.update(&wire.Settings{Entries: []wire.Setting{{Name: "log_level", Value: "debug"}, {Name: "slow_op", Value: "5s"}}})
	if applied.LogLevel != "debug" || applied.ObjectSize != 1<<20 {
		t.Errorf("applied log_level %s and object_size %d", applied.LogLevel, applied.ObjectSize)
	}
	has := func(want ...Value) {
		t.Helper()
		for _, v := range want {
			if r := tracker.Report(); !slices.Contains(r.Values, v) {
				t.Errorf("no %+v in %+v", v, r)
			}
		}
	}
	has(Value{Setting: "log_level", Value: "debug", Source: conf.FromCluster, Cluster: "debug"},
		Value{Setting: "slow_op", Value: "2s", Source: conf.FromFile, Cluster: "5s"},
		Value{Setting: "object_size", Value: "1MiB", Source: conf.FromCluster, NeedsRestart: true, AfterRestart: "4MiB"})
	write("")
	has(Value{Setting: "slow_op", Value: "2s", Source: conf.FromFile, Cluster: "5s", NeedsRestart: true, AfterRestart: "5s"})
	write("slow_op = 'never'")
	if tracker.Report().FileError == "" {
		t.Error("a file that would stop the next start is not reported")
	}
}
