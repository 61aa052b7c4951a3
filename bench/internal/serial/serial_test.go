package serial

import (
	"os/exec"
	"strings"
	"testing"
)

func TestProbeFitsThisToolchain(t *testing.T) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := overlayFiles(strings.TrimSpace(string(root))+"/src", "."); err != nil {
		t.Error(err)
	}
}

func TestRowCountsEachLockAloneAndSkipsPools(t *testing.T) {
	r := report{CPUNs: 1e9, Records: []record{
		{Ns: 2e7, Sites: map[string]int64{"inode": 2e7}},
		{Ns: 2e7, Sites: map[string]int64{"inode": 2e7}},
		{Ns: 3e7, Sites: map[string]int64{"send": 1e7, "answer": 2e7}},
		{Goroutine: true, Ns: 5e8, Sites: map[string]int64{"fuse.(*workers).loop": 5e8}},
		{Goroutine: true, Ns: 1e8, Sites: map[string]int64{"reader": 1e8}},
	}}
	if got, want := r.row("x"), "| x | 1000 ms | 3.0 % `answer` | 10.0 % `reader` |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
