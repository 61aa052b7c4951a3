// Package proc starts and stops background processes. A process is identified by pid and start
// time, so a reused pid is never signalled.
package proc

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Process identifies a process. A dev cluster saves one for each daemon in its run directory.
type Process struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	PID   int    `json:"pid"`
	Addr  string `json:"addr"`
	Start uint64 `json:"start"` // clock ticks after boot; tells apart processes with one pid
}

// StartTime returns field 22 of /proc/PID/stat, or 0 if the process is gone or a zombie.
func StartTime(pid int) uint64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// The command name in parentheses may contain anything, so count fields after it.
	i := bytes.LastIndexByte(b, ')')
	if i < 0 {
		return 0
	}
	fields := strings.Fields(string(b[i+1:]))
	if len(fields) < 20 || fields[0] == "Z" || fields[0] == "X" {
		return 0
	}
	n, _ := strconv.ParseUint(fields[19], 10, 64)
	return n
}

// Alive reports whether the process runs and its pid has not been reused.
func (p Process) Alive() bool { return p.PID > 0 && p.Start != 0 && StartTime(p.PID) == p.Start }

// Signal sends sig if the process is still alive.
func (p Process) Signal(sig syscall.Signal) error {
	if !p.Alive() {
		return nil
	}
	err := syscall.Kill(p.PID, sig)
	if errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}

// Stop sends SIGTERM to the processes, and SIGKILL to those that outlive grace.
func Stop(ps []Process, grace time.Duration) error {
	var errs []error
	for _, p := range ps {
		if err := p.Signal(syscall.SIGTERM); err != nil {
			errs = append(errs, fmt.Errorf("stop %s (pid %d): %w", p.Name, p.PID, err))
		}
	}
	if WaitGone(ps, grace) {
		return errors.Join(errs...)
	}
	for _, p := range ps {
		if p.Alive() {
			_ = p.Signal(syscall.SIGKILL)
		}
	}
	if !WaitGone(ps, 5*time.Second) {
		errs = append(errs, errors.New("a process survived SIGKILL: it hangs in the kernel"))
	}
	return errors.Join(errs...)
}

// WaitGone reports whether all the processes exit within d.
func WaitGone(ps []Process, d time.Duration) bool {
	for end := time.Now().Add(d); ; time.Sleep(10 * time.Millisecond) {
		alive := false
		for _, p := range ps {
			alive = alive || p.Alive()
		}
		if !alive {
			return true
		}
		if time.Now().After(end) {
			return false
		}
	}
}

// Save writes the record to path.
func (p Process) Save(path string) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", append(b, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Load reads a record that Save wrote.
func Load(path string) (p Process, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(b, &p); err != nil {
		return p, fmt.Errorf("%s: %w", path, err)
	}
	return p, nil
}
