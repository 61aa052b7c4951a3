package proc

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// A pid that was given to somebody else after our daemon died must never be signalled.
func TestReusedPIDIsNotSignalled(t *testing.T) {
	cmd := exec.Command("sleep", "60")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	pid := cmd.Process.Pid
	start := StartTime(pid)
	if start == 0 {
		t.Fatal("no start time")
	}
	stranger := Process{Name: "osd.0", PID: pid, Start: start - 1}
	if stranger.Alive() {
		t.Error("another life of the pid counts as ours")
	}
	if err := Stop([]Process{stranger}, time.Second); err != nil || StartTime(pid) != start {
		t.Fatalf("the stranger was stopped (%v)", err)
	}
	path := filepath.Join(t.TempDir(), "p.json")
	ours := Process{Name: "osd.0", Role: "osd", PID: pid, Start: start, Addr: "a:1"}
	if err := ours.Save(path); err != nil {
		t.Fatal(err)
	}
	if got, err := Load(path); err != nil || got != ours || !got.Alive() {
		t.Fatalf("%+v %v", got, err)
	}
	if err := Stop([]Process{ours}, 5*time.Second); err != nil || ours.Alive() {
		t.Errorf("ours lives on (%v)", err)
	}
}

// Stop must not wait for ever.
func TestProcessIgnoringSIGTERMIsKilled(t *testing.T) {
	cmd := exec.Command("sh", "-c", "trap '' TERM; echo deaf; while :; do sleep 1; done")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, _ = out.Read(make([]byte, 8)) // the trap is set
	p := Process{Name: "x", PID: cmd.Process.Pid, Start: StartTime(cmd.Process.Pid)}
	if err := Stop([]Process{p}, 50*time.Millisecond); err != nil || p.Alive() {
		t.Error(err)
	}
	_ = cmd.Wait()
}
