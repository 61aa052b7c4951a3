package integration

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestChangesSpareTheLastGoodCopyOnADownOSD(t *testing.T) {
	c := harness.Up(t, harness.Args("--osd-size", "64MiB"))
	m := c.Mount()
	pattern := []byte("these bytes stand once in each file, and nowhere else")
	filler := bytes.Repeat([]byte("x"), 256<<10)
	data := slices.Concat(filler, pattern, filler)
	want := map[string][]byte{"written": data, "shortened": data[:300<<10]}
	for name := range want {
		must(t, os.WriteFile(m+"/"+name, data, 0o644))
	}
	c.Unmount(m)
	c.AwaitClean()
	c.Stop()
	for _, osd := range []string{"osd.0", "osd.1"} {
		if rot(t, c, osd, pattern) < len(want) {
			t.Fatalf("the data is not in the block file of %s", osd)
		}
	}
	c.Start()
	c.AwaitClean()
	c.Kill("osd.2")

	m = c.Mount()
	for name := range want {
		shellIn(t, m, "Input/output error", "cat >/dev/null "+name)
	}
	shellIn(t, m, "Input/output error", "dd if=/dev/zero of=written bs=4k count=1 conv=notrunc,fsync")
	sh(t, m, "truncate -s 300K shortened")
	testkit.Await(t, "the rank's failed truncation", func() bool {
		out, err := c.Run("health")
		return exitCode(err) < 3 && strings.Contains(out, "METADATA_DAMAGED")
	})

	c.Restart("osd.2")
	for name, content := range want {
		testkit.Await(t, "the content of "+name, func() error {
			got, err := os.ReadFile(m + "/" + name)
			if err == nil && !bytes.Equal(got, content) {
				t.Fatalf("%s has %d wrong bytes", name, len(got))
			}
			return err
		})
	}
	sh(t, m, "echo more >>written; sync written")
}
