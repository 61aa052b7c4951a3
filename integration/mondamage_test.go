package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// With one bit changed the vote and the entries still decode, so only their checksums show the damage.
func TestDamagedMonitorIsRefilledOnlyByAQuorum(t *testing.T) {
	c := harness.Up(t, harness.Args("--mons", "3", "--osds", "1", "--osd-size", "64MiB"))
	c.Stop()
	dir := filepath.Join(c.Dir, "mon.b")
	var spoiled []byte
	damage(t, filepath.Join(dir, "store", "raft.db"), func(b []byte) []byte {
		spoiled = bytes.ReplaceAll(b, []byte("127.0.0.1:"), []byte("127.0.0.3:"))
		return spoiled
	})
	keptAt := func(path string) {
		t.Helper()
		if b, err := os.ReadFile(filepath.Join(dir, path)); err != nil || !bytes.Equal(b, spoiled) {
			t.Fatalf("%s is not the damaged database: %v", path, err)
		}
	}
	if out, err := c.Run("mon", "--name", "b", "--data", dir); err == nil || !strings.Contains(out, "cannot be refilled") {
		t.Fatalf("without a quorum: %v\n%s", err, out)
	}
	keptAt("store/raft.db")

	// A start gives up if the others are slow to elect a leader. A server would repeat it too.
	testkit.Await(t, "a start of all daemons", func() bool {
		_, err := c.Run("dev", "up", "--dir", c.Dir)
		return err == nil
	})
	keptAt("store/damaged/raft.db")
	testkit.Await(t, "the cause in health", func() bool {
		out, _ := c.Run("health")
		return strings.Contains(out, "MON_DAMAGED") && strings.Contains(out, "bad checksum")
	})
	for _, name := range []string{"mon.b", "mon.c"} {
		testkit.Await(t, "a vote for the new identity, on "+name, func() bool {
			out, _ := c.Run("daemon", name, "quorum", "--json")
			return strings.Contains(out, `"b/`) && strings.Count(out, "true") == 3
		})
	}
	c.Must("daemon", "mon.b", "clear-bad-reads")
	if out, _ := c.Run("health"); strings.Contains(out, "MON_DAMAGED") {
		t.Errorf("after clear-bad-reads:\n%s", out)
	}
	c.Kill("mon.a")
	saysEventually(t, c, []string{"2 of 3 in the quorum"}, "status")
	if err := durable(c.Mount(), "f", []byte("x")); err != nil {
		t.Fatal(err)
	}
}
