package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// slurmJobs makes cgroups below the test's own, as Slurm names them. The result starts a script in one.
func slurmJobs(t *testing.T) func(job int, cmd *exec.Cmd) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	own, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	root := regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 rw`).FindSubmatch(mounts)
	below := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own)
	if root == nil || below == nil {
		t.Skip("there is no writable cgroup2 file system")
	}
	scope := filepath.Join(string(root[1]), string(below[1]), fmt.Sprintf("test%d_slurmstepd.scope", os.Getpid()))
	mkdir := func(dir string) {
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Skipf("cannot make a cgroup: %v", err)
		}
		t.Cleanup(func() { testkit.Await(t, "an empty cgroup", func() bool { return unix.Rmdir(dir) == nil }) })
	}
	mkdir(scope)
	return func(job int, cmd *exec.Cmd) {
		dir := fmt.Sprint(scope, "/job_", job)
		mkdir(dir)
		fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		must(t, err)
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, fd
		keepRunning(t, cmd)
		must(t, unix.Close(fd))
	}
}

func TestLoadAndLocksHaveTheNamesOfJobs(t *testing.T) {
	need(t, "flock")
	c := harness.Up(t, harness.Args("--ranks", "1"))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	mkdirsForAll(t, a, "scratch")
	startJob := slurmJobs(t)
	startJob(41, scriptOf(1001, a+"/scratch", `while :; do mkdir "$1/d"; rmdir "$1/d"; sleep 0.05; done`))
	startJob(42, scriptOf(1001, a+"/scratch", `exec 3>"$1/out"; while :; do printf '%9999s' x >&3; sleep 0.05; done`))
	startJob(43, scriptOf(1001, a+"/scratch", `umask 0; flock "$1/lock" sh -c ': >"$0/held"; exec sleep 600' "$1"`))
	keepRunning(t, scriptOf(1002, b+"/scratch", `until [ -e "$1/held" ]; do sleep 0.1; done; flock "$1/lock" true`))
	startJob(44, scriptOf(1002, b+"/scratch", `until [ -e "$1/held" ]; do sleep 0.1; done; flock "$1/lock" true`))

	saysEventually(t, c, []string{"slurm:43", "slurm:44"}, "locks", a+"/scratch/lock")
	saysEventually(t, c, []string{"holds the file lock (job slurm:43)"}, "why")
	testkit.Await(t, "a row for each job", func() bool {
		var frame printed.Frame
		must(t, json.Unmarshal([]byte(c.Must("top", "--by", "job", "--json")), &frame))
		rows, ops := map[string]printed.TopRow{}, 0.0
		for _, row := range frame.Tables[0].Rows {
			rows[row.Job] = row
			ops += row.Ops
		}
		if math.Abs(ops-frame.Total.Ops) > 0.001 {
			t.Errorf("the jobs have %v ops/s, of %v", ops, frame.Total.Ops)
		}
		return rows["slurm:41"].ByOp["mkdir"] > 0 && rows["slurm:41"].Write == 0 && rows["slurm:42"].Write > 0 &&
			rows[""].Waiting > 0 && rows["slurm:44"].Waiting > 0
	})
	testkit.Await(t, "a report in which job 42 has run", func() bool {
		out := c.Must("top", "--by", "job", "--job", "42")
		if strings.Contains(out, "slurm:41") {
			t.Fatalf("--job 42 shows another:\n%s", out)
		}
		return strings.Contains(out, "JOB") && strings.Contains(out, "slurm:42")
	})

	exporter := exec.Command(harness.Binary(t), "top", "--conf", c.Conf(), "--metrics", "127.0.0.1:0", "--interval", "1s")
	said, err := exporter.StderrPipe()
	must(t, err)
	keepRunning(t, exporter)
	var url string
	_, err = fmt.Fscanf(said, "serving %s", &url)
	must(t, err)
	testkit.Await(t, "the metrics of a job", func() bool {
		return regexp.MustCompile(`capstan_job_write_bytes_per_second\{.*jobid="slurm:42".*\} [1-9]`).MatchString(fetch(t, strings.TrimSuffix(url, ",")))
	})
}

func fetch(t *testing.T, url string) string {
	request, err := http.NewRequestWithContext(context.Background(), http.MethodGet, url, nil)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	body, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	return string(body)
}

func TestTheRateLimitOfAUserHoldsOnAllMounts(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "1"))
	mkdirsForAll(t, c.Mount(), "scratch")
	key := createKey(c, "nodes", "--path", "/scratch")
	a, b := c.Mount("-o", "allow_other", "--conf", key), c.Mount("-o", "allow_other", "--conf", key)
	refuses(t, c, []string{"root cannot be limited"}, "rate", "set", "user", "root", "--ops", "1")
	refuses(t, c, []string{"unknown user"}, "rate", "set", "user", "nemo", "--ops", "1")
	says(t, c, []string{"user 1001"}, "rate", "set", "user", "1001", "--bytes", "64KiB")
	for i, mnt := range []string{a, b} {
		keepRunning(t, scriptOf(1001, mnt, fmt.Sprintf(`while :; do dd if=/dev/zero of="$1/%d" bs=16K count=99 conv=notrunc status=none; done`, i)))
	}
	saysEventually(t, c, []string{`"clients": 2`, `"limited_clients": 2`}, "rate", "ls", "--json")
	saysEventually(t, c, []string{"the rate limit of user 1001"}, "why")
	// Under the limit, this would outlast the test.
	userRuns(t, 1002, a, "", `dd if=/dev/zero of=other bs=1M count=64 status=none`)
}
