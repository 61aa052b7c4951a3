package leash

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"syscall"
	"time"
)

// DumpsMark precedes the directory that holds the goroutine dumps of a time-out.
const DumpsMark = "goroutine dumps are in "

// DumpsEnv names another place for those directories than /var/tmp/capstan-timeouts.
const DumpsEnv = "CAPSTAN_DUMPS"

// maxDumpBytes bounds the dump of one process. A test's dumps replace those of its last time-out.
const maxDumpBytes = 8 << 20

// keepDumps saves the goroutines of this process, and those of the Capstan processes of dirs, which
// end by it. It says where they are.
func keepDumps(test string, dirs []string) {
	parent := os.Getenv(DumpsEnv)
	if parent == "" {
		parent = "/var/tmp/capstan-timeouts"
	}
	dir := filepath.Join(parent, strings.ReplaceAll(test, "/", "-"))
	if err := writeDumps(dir, dirs); err != nil {
		fmt.Println("leash: not all goroutine dumps were kept:", err)
	}
	fmt.Println("leash: " + DumpsMark + dir)
}

func writeDumps(dir string, dirs []string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	own, err := os.Create(filepath.Join(dir, "test.txt"))
	if err != nil {
		return err
	}
	errs := []error{pprof.Lookup("goroutine").WriteTo(own, 2), own.Close()}

	// All get the signal at once, before any can react to the end of another.
	var subjects []dumpSubject
	for pid, args := range processesOf(dirs) {
		program, _, _ := strings.Cut(args, " ")
		if !strings.HasPrefix(filepath.Base(program), "capstan") && program != "/proc/self/exe" {
			continue
		}
		subject, err := openSubject(pid, args)
		errs = append(errs, err)
		if err == nil {
			subjects = append(subjects, subject)
		}
	}
	for _, s := range subjects {
		errs = append(errs, syscall.Kill(s.pid, syscall.SIGQUIT), syscall.Kill(s.pid, syscall.SIGCONT))
	}
	deadline := time.Now().Add(10 * time.Second)
	for _, s := range subjects {
		errs = append(errs, s.save(dir, deadline))
	}
	return errors.Join(errs...)
}

// dumpSubject is a Go process that prints its goroutines to a log file when it gets SIGQUIT.
type dumpSubject struct {
	pid  int
	args string
	log  *os.File // at the end of what was logged before
}

func openSubject(pid int, args string) (dumpSubject, error) {
	stderr := fmt.Sprintf("/proc/%d/fd/2", pid)
	info, err := os.Stat(stderr)
	if err != nil {
		return dumpSubject{}, err
	}
	if !info.Mode().IsRegular() {
		return dumpSubject{}, fmt.Errorf("%s does not log to a file", args)
	}
	log, err := os.Open(stderr)
	if err != nil {
		return dumpSubject{}, err
	}
	if _, err := log.Seek(0, io.SeekEnd); err != nil {
		return dumpSubject{}, errors.Join(err, log.Close())
	}
	return dumpSubject{pid: pid, args: args, log: log}, nil
}

// save waits until the process has ended, and copies what it printed.
func (s dumpSubject) save(dir string, deadline time.Time) error {
	for time.Now().Before(deadline) {
		if _, err := os.Stat(fmt.Sprintf("/proc/%d/fd/2", s.pid)); err != nil {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	dump, err := io.ReadAll(io.LimitReader(s.log, maxDumpBytes))
	text := append([]byte(s.args+"\n\n"), dump...)
	file := filepath.Join(dir, fmt.Sprintf("%d.txt", s.pid))
	return errors.Join(err, os.WriteFile(file, text, 0o644), s.log.Close())
}
