package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

type auditLine struct {
	Action, Detail, Path, To, Host, Job, Key string
	UID                                      uint32
}

// auditOf returns the records of a path, and the number that the log says it has dropped.
func auditOf(t *testing.T, c *harness.Cluster, args ...string) (lines []auditLine, dropped int) {
	t.Helper()
	var out string
	testkit.Await(t, "all ranks answer", func() (err error) {
		if out, err = c.Run(append([]string{"audit", "show", "--json"}, args...)...); err != nil {
			return fmt.Errorf("%w: %s", err, tail([]byte(out)))
		}
		return nil
	})
	losses := regexp.MustCompile(`has dropped (\d+) records`)
	for text := range strings.Lines(out) {
		if text[0] == '{' {
			lines = append(lines, auditLine{})
			must(t, json.Unmarshal([]byte(text), &lines[len(lines)-1]))
		} else if match := losses.FindStringSubmatch(text); match != nil {
			n, err := strconv.Atoi(match[1])
			must(t, err)
			dropped += n
		}
	}
	return lines, dropped
}

func TestAuditSaysWhoChangedAPath(t *testing.T) {
	c := snapCluster(t, oneOSD, harness.Secure(), harness.Args("--ranks", "2", "--standbys", "0"))
	key := createKey(c, "compute")
	admin, m := c.Mount(), c.Mount("-o", "allow_other", "--conf", key)
	mkdirsForAll(t, m, "p", "p/far", "p/scratch", "p/restored", "plain")
	must(t, setPin(m+"/p/far", "1"))
	says(t, c, []string{"/p is audited"}, "audit", "on", m+"/p")
	job := scriptOf(1001, m, `cd "$1"; touch p/far/{f,old} plain/{new,unseen} p/$'a\nb'; rm plain/unseen
		chmod 600 p/far/f; setfacl -m u:7:r p/far/f; mv p/far/f p/g; rm p/g p/a?b; mv plain/new p/far/old; sync p p/far plain
		echo done`)
	output := &heard{t: t}
	job.Stdout = output
	slurmJobs(t)(77, job)
	output.await("done")
	c.Restart("mds.a")
	c.Restart("mds.b")

	var got []string
	lines, _ := auditOf(t, c, m)
	for _, l := range lines[1:] {
		got = append(got, strings.Trim(l.Action+" "+l.Path+" "+l.To+l.Detail, " "))
		if l.UID != 1001 || l.Job != "slurm:77" || l.Key != "compute" || !strings.HasSuffix(l.Host, m) {
			t.Errorf("wrong actor in %+v", l)
		}
	}
	if want := []string{"chmod /p/far/f 0600", "setfacl /p/far/f 0640", "rename /p/far/f /p/g", "delete /p/g", "delete /p/a\nb",
		"rename /plain/new /p/far/old"}; !slices.Equal(got, want) {
		t.Errorf("the records are %q, want %q", got, want)
	}
	says(t, c, []string{`/p/a\nb`, "rename over"}, "audit", "show", "--direct", "/p")

	sh(t, admin, "touch p/scratch/f; mkdir p/restored/.snap/s; touch p/restored/f")
	c.Must("snap", "restore", admin+"/p/restored/.snap/s")
	testkit.Await(t, "the purge", func() bool {
		c.Must("purge", admin+"/p/scratch", "--unused", "1s", "--apply")
		return errors.Is(syscall.Access(admin+"/p/scratch/f", 0), syscall.ENOENT)
	})
	sh(t, admin, "mv p/scratch p/renamed; sync p")
	says(t, c, []string{"purge", "/p/scratch/f", "/p/scratch -> /p/renamed"}, "audit", "show", admin+"/p/renamed/f")
	says(t, c, []string{"delete", "/p/restored/f"}, "audit", "show", admin+"/p/restored/f")

	shellIn(t, admin, "not permitted", "setfattr -n ceph.dir.audit -v 0 p")
	if out, err := c.Run("audit", "show", m, "--conf", key); err == nil || !strings.Contains(out, "admin key") {
		t.Errorf("a client key reads the log: %v: %s", err, out)
	}
	sh(t, admin, "rm p/far/old")
	c.Must("fs", "set", "ranks", "1")
	c.Must("audit", "off", m+"/p")
	sh(t, admin, "rmdir p/far; sync p")
	if lines, _ = auditOf(t, c, m+"/p/far"); lines[len(lines)-1].Detail != "off" || lines[len(lines)-2].Action != "delete" {
		t.Errorf("the records are %+v", lines)
	}
	c.Must("fsck")
}

func TestAuditIsBoundedAndLetsAFullClusterDelete(t *testing.T) {
	const files = 4000
	c := harness.Up(t, oneOSD, harness.Args("--osd-size", "64MiB"))
	m := c.Mount()
	c.Must("audit", "on", m)
	sh(t, m, fmt.Sprintf("mkdir d; cd d; seq -f %%0200g %d | xargs touch; sync .", files))
	shellIn(t, m, "No space left", "dd if=/dev/urandom of=filler bs=1M oflag=sync")
	sh(t, m, "rm -r d filler; sync .")
	lines, dropped := auditOf(t, c, m)
	if dropped == 0 || len(lines)+dropped != files+3 {
		t.Errorf("%d records are kept and %d dropped, of %d", len(lines), dropped, files+3)
	}
}
