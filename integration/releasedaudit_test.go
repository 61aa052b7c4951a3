package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// storedAudit is an audited directory with records on two ranks, as is possible since 0.5.0.
type storedAudit struct {
	t       *testing.T
	c       *harness.Cluster
	version string
}

func (s *storedAudit) write(mnt string) {
	sh(s.t, mnt, "mkdir -p audited/far")
	s.c.Must("audit", "on", mnt+"/audited")
	must(s.t, setPin(mnt+"/audited/far", "1"))
	sh(s.t, mnt+"/audited", "touch f far/g; chmod 600 f; sync f; rm far/g; sync far; mv f kept; sync .")
	if releasedSince(s.version, "0.6.0") {
		sh(s.t, mnt+"/audited", "echo data >kept; sync kept; truncate -s 0 kept; sync kept")
	}
}

func (s *storedAudit) checkAndRemove(mnt string) {
	dir := mnt + "/audited"
	sh(s.t, dir, "rm kept; sync .")
	lines, dropped := auditOf(s.t, s.c, dir)
	var got []string
	for _, l := range lines {
		got = append(got, strings.TrimSpace(l.Action+" "+l.Path+" "+l.To+l.Detail))
	}
	want := []string{"audit /audited on", "chmod /audited/f 0600", "delete /audited/far/g", "rename /audited/f /audited/kept"}
	if releasedSince(s.version, "0.6.0") {
		want = append(want, "truncate /audited/kept 0")
		says(s.t, s.c, []string{"/audited"}, "audit", "ls")
	}
	want = append(want, "delete /audited/kept")
	if !slices.Equal(got, want) || dropped != 0 {
		s.t.Errorf("the audit records of both versions are %q with %d dropped, want %q", got, dropped, want)
	}
	s.c.Must("audit", "off", dir)
	sh(s.t, mnt, "rm -r audited")
}

// storedMonitorChanges are those of level 5: a data pool is removed, and the number of ranks is automatic.
type storedMonitorChanges struct {
	t *testing.T
	c *harness.Cluster
}

func (s *storedMonitorChanges) write(string) {
	s.c.Must("pool", "create", "retired", "pg_num=1")
	s.c.Must("fs", "add-data-pool", "retired")
	s.c.Must("fs", "rm-data-pool", "retired")
	s.c.Must("fs", "set", "ranks", "auto")
}

func (s *storedMonitorChanges) checkAndRemove(string) {
	says(s.t, s.c, []string{`"auto_ranks": true`}, "fs", "dump", "--json")
	s.c.Must("pool", "rm", "retired", "--yes") // a pool of the file system would be refused
}
