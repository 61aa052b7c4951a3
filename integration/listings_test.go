package integration

import (
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestListingsShowNames(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osds", "1", "--ranks", "1"))
	m := c.Mount()
	device := filepath.Join(c.Dir, "osd.0")
	for _, x := range []struct{ verb, words []string }{
		{[]string{"status"}, []string{"on host-osd.0"}},
		{[]string{"osd", "df"}, []string{"on host-osd.0"}},
		{[]string{"osd", "tree"}, []string{device}},
		{[]string{"osd", "dump"}, []string{"host-osd.0", device}},
		{[]string{"osd", "perf"}, []string{"host-osd.0", device}},
		{[]string{"pg", "ls"}, []string{"POOL", "meta", "data"}},
		{[]string{"fs", "dump"}, []string{"meta_pool_name", "meta\n", "data\n"}},
		{[]string{"sessions"}, []string{"AUTH KEY", m, " admin "}},
	} {
		saysEventually(t, c, x.words, x.verb...)
	}
	client := regexp.MustCompile(`client\.\S+`).FindString(c.Must("sessions"))
	must(t, syscall.Kill(mountProcessOf(t, c, m), syscall.SIGKILL))
	saysEventually(t, c, []string{client, m + ")"}, "blocklist", "ls")
	saysEventually(t, c, []string{client, "evicted: ", m + ")"}, "events")
}
