package fsbench

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, lockWorkerVerb) {
		Run()
		return
	}
	m.Run()
}

func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEveryWorkloadPassesOnALocalDirectory(t *testing.T) {
	dir := t.TempDir()
	var out bytes.Buffer
	if err := dispatch([]string{"-a", dir, "-b", dir, "-n=4", "-big=1", "-cap=500ms", "-cold=true", "-tree=.", "-settle=false"}, &out); err != nil {
		t.Fatal(err)
	}
	p, err := loadPeer("local=" + tempFile(t, out.String()))
	if err != nil || len(p.runs) != slices.IndexFunc(workloads, func(w workload) bool { return w.needs&onRequest != 0 }) || p.failures() != "" {
		t.Errorf("%v\n%s", err, &out)
	}
}

func TestProgramsRunAfterDeferredWorkHasEnded(t *testing.T) {
	dir, drains := t.TempDir(), tempFile(t, "")
	var out bytes.Buffer
	err := dispatch([]string{"-a", dir, "-cap=1ns", "-cold=true", "-tree=.", "-drain=echo >>" + shellCommand(drains),
		"-only=run-tar,run-git-*"}, &out)
	if err != nil {
		t.Fatal(err)
	}
	p, err := loadPeer("local=" + tempFile(t, out.String()))
	if err != nil || len(p.runs) != 3 || p.failures() != "" || p.runs["run-tar"][0].Rate == 0 {
		t.Errorf("%v\n%s", err, &out)
	}
	if lines, err := os.ReadFile(drains); err != nil || len(lines) != 3 {
		t.Errorf("three workloads were preceded by %d drains: %v", len(lines), err)
	}
}

func TestStoredDataIsCountedAndVerified(t *testing.T) {
	dir := t.TempDir()
	twoCopies := "find " + shellCommand(dir) + ` -type f -exec cat {} {} \; | wc -c`
	damage := "printf '\\0' 1<>$(echo " + shellCommand(dir) + "/*/text1)"
	for cold, want := range map[string]string{"true": "", damage: "the 1048576 bytes at 0 are wrong"} {
		var out bytes.Buffer
		err := dispatch([]string{"-a", dir, "-big=2", "-cap=1h", "-tree=.", "-cold", cold, "-settle", twoCopies,
			"-only=stored-*-write,stored-text-read-cold"}, &out)
		if err != nil {
			t.Fatal(err)
		}
		p, err := loadPeer("local=" + tempFile(t, out.String()))
		if err != nil {
			t.Fatal(err)
		}
		if got := table([]peer{p}, spaceMetric); !strings.HasSuffix(got, "| stored-random-write | 2 |\n| stored-text-write | 2 |\n\n") {
			t.Errorf("the table of space is\n%s", got)
		}
		if got := p.runs["stored-text-read-cold"][0].Error; got != want {
			t.Errorf("after %s the read fails with %q, want %q", cold, got, want)
		}
	}
}

func TestStaleReadsAreViolations(t *testing.T) {
	b := &bench{config: config{count: 2, limit: 500 * time.Millisecond}}
	ignore := func([]byte) error { return nil }
	if res, err := b.visibility(ignore, ignore); err != nil || res.Violations == 0 {
		t.Errorf("%+v, %v", res, err)
	}
}

func TestBadRecordsAreCounted(t *testing.T) {
	a, b := record(0, 1), record(1, 1)
	for want, data := range [][]byte{slices.Concat(b, a), a, slices.Concat(a, a), slices.Concat(a[:9], b[9:20])} {
		if got := badRecords(data, [2]int{1, 1}); got != want {
			t.Errorf("%q: %d bad records, want %d", data, got, want)
		}
	}
}

func TestCPUTimeOfBothCgroupVersions(t *testing.T) {
	for _, text := range []string{"7000\n", "usage_usec 7\nuser_usec 5\n"} {
		if got, err := rig.GroupCPU(tempFile(t, text)); err != nil || got != 7*time.Microsecond {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestTableShowsMediansRatiosAndFailures(t *testing.T) {
	good := "good=" + tempFile(t, `{"name":"mkdir","cpu_us":900,"rate":10}
{"name":"mkdir","cpu_us":100,"rate":30}
{"name":"mkdir","cpu_us":200,"rate":20}
{"name":"append-2","cpu_us":5,"rate":6}`)
	bad := "bad=" + tempFile(t, `{"name":"mkdir","cpu_us":400,"rate":5}
{"name":"append-2","cpu_us":1,"rate":2,"violations":3}`)
	var out strings.Builder
	if err := writeTables(&out, []string{good, bad}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| mkdir | 200 | 400 | 0.50 | 20 | 5 | 4.00 |",
		"| append-2 | 5 | 1† |  | 6 | 2† |  |",
		"- bad, append-2, round 1: 3 coherence violations",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	if writeTables(&out, []string{bad, good}) == nil {
		t.Error("violations of the first peer are not an error")
	}
}
