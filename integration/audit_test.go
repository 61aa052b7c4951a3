package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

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

func TestAuditNamesTheUserOfAFileServerAndFollowsRenames(t *testing.T) {
	c := snapCluster(t, oneOSD, harness.Secure())
	admin := c.Mount()
	mkdirsForAll(t, admin, "p", "p/draft", "p/draft/deep", "other")
	says(t, c, []string{"no directory"}, "audit", "ls")
	for _, dir := range []string{"/p", "/other"} {
		c.Must("audit", "on", admin+dir)
	}
	c.Must("audit", "off", admin+"/other")
	sh(t, admin, "cd p/draft/deep; touch 3001 3002 grown; echo data >cut; chmod 666 cut; sync cut; mkdir ../.snap/old")
	served := c.Mount("-o", "allow_other", "--conf", createKey(c, "gateway", "--path", "/p")) + "/draft/deep/"

	done := make(chan error)
	go func() {
		runtime.LockOSThread() // it ends with this goroutine
		done <- errors.Join(unix.Setfsuid(3001), os.Remove(served+"3001"), unix.Setfsuid(3002), os.Remove(served+"3002"),
			unix.Setfsuid(3003), os.WriteFile(served+"cut", nil, 0))
	}()
	must(t, <-done)
	sh(t, admin, "truncate -s 9 p/draft/deep/grown; rmdir p/draft/.snap/old; mv p/draft p/final; mv p q; sync q")

	summary := func(args ...string) (got []string) {
		lines, _ := auditOf(t, c, append(args, admin+"/q/final")...)
		for _, l := range lines {
			got = append(got, strings.TrimSpace(fmt.Sprint(l.UID, " ", l.Action, " ", l.Path, " ", l.Detail)))
		}
		return got
	}
	want := []string{"0 audit /p on", "0 chmod /p/draft/deep/cut 0666", "3001 delete /p/draft/deep/3001", "3002 delete /p/draft/deep/3002",
		"3003 truncate /p/draft/deep/cut 0", "0 rmsnap /p/draft old", "0 rename /p/draft", "0 rename /p"}
	if got := summary(); !slices.Equal(got, want) {
		t.Errorf("the records are %q, want %q", got, want)
	}
	if got := summary("--user", "3002"); !slices.Equal(got, want[3:4]) {
		t.Errorf("the records of one user are %q", got)
	}
	if roots := c.Must("audit", "ls"); roots != "/q\n" {
		t.Errorf("the audited trees are %q", roots)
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
