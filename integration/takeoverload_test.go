package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// busyLoop repeats a step until it is stopped or fails.
type busyLoop struct {
	step    func() error
	steps   atomic.Int64
	longest atomic.Int64 // nanoseconds
}

func (l *busyLoop) run(t *testing.T, stop *atomic.Bool) {
	for !stop.Load() {
		began := time.Now()
		if err := l.step(); err != nil {
			t.Error(err)
			return
		}
		l.longest.Store(max(l.longest.Load(), int64(time.Since(began))))
		l.steps.Add(1)
	}
}

// syncLogger appends numbered lines, and syncs each.
type syncLogger struct {
	file    *os.File
	written strings.Builder
	lines   int
}

func (l *syncLogger) step() error {
	l.lines++
	_, err := fmt.Fprintln(io.MultiWriter(l.file, &l.written), l.lines)
	return errors.Join(err, l.file.Sync())
}

func (l *syncLogger) check(t *testing.T, path string) {
	data, err := os.ReadFile(path)
	must(t, err)
	if string(data) != l.written.String() {
		t.Errorf("the log has %d bytes that differ from the %d synced ones", len(data), l.written.Len())
	}
}

// changeNamesOnce makes changes of which each fails if it, or the one before, is lost or doubled.
func changeNamesOnce(dir, movedTo string) error {
	if err := unix.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("mkdir: %w", err)
	}
	f, err := os.OpenFile(dir+"/f", os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), unix.Setxattr(dir, "user.x", nil, unix.XATTR_CREATE),
		os.Link(dir+"/f", dir+"/l"), os.Symlink("f", dir+"/s"), os.Rename(dir+"/s", movedTo),
		os.Remove(dir+"/f"), os.Remove(dir+"/l"), os.Remove(movedTo), os.Remove(dir))
}

// underLoad replaces the mount's process while programs use the mount. It logs the longest wait of
// the fsync logger in each round.
func (s survivor) underLoad(t *testing.T, replace func(*testing.T)) {
	rounds := 2
	if os.Getenv("CAPSTAN_REAL") != "" {
		rounds = 15
	}
	log, err := os.OpenFile(s.mnt+"/log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	must(t, err)
	logger := &syncLogger{file: log}
	must(t, unix.Flock(int(log.Fd()), unix.LOCK_EX))
	rival := openWith(t, s.other+"/log", "")
	content := bytes.Repeat([]byte("0123456789"), 30_000)
	must(t, os.WriteFile(s.other+"/read", content, 0o644))
	loops := []*busyLoop{{step: logger.step}, {step: func() error {
		if err := tryLockKinds["flock"](rival); !errors.Is(err, syscall.EAGAIN) {
			return fmt.Errorf("another host tried the logger's lock: %v, want EAGAIN", err)
		}
		return nil
	}}, {step: func() error {
		if got, err := os.ReadFile(s.mnt + "/read"); !bytes.Equal(got, content) {
			return fmt.Errorf("read %d bytes that differ from the file's: %v", len(got), err)
		}
		return os.Chtimes(s.other+"/read", time.Time{}, time.Now()) // drops the cached pages
	}}}
	var holders atomic.Int32
	for i, root := range []string{s.mnt, s.mnt, s.other} {
		dir, turns := fmt.Sprintf("%s/names%d", s.mnt, i), openWith(t, root+"/turns", "")
		must(t, os.Mkdir(dir, 0o755))
		movedTo := []string{s.mnt + "/far", dir, dir}[i] + "/moved"
		loops = append(loops, &busyLoop{step: func() error { return changeNamesOnce(dir+"/d", movedTo) }},
			&busyLoop{step: func() error { return takeLockTurn(turns, &holders) }})
	}

	var stop atomic.Bool
	var running sync.WaitGroup
	end := func() { stop.Store(true); running.Wait() }
	defer end()
	for _, l := range loops {
		running.Go(func() { l.run(t, &stop) })
	}
	var pauses []time.Duration
	for range rounds {
		awaitSteps(t, loops)
		loops[0].longest.Store(0)
		replace(t)
		awaitSteps(t, loops)
		pauses = append(pauses, time.Duration(loops[0].longest.Load()).Round(time.Millisecond))
	}
	end()
	must(t, log.Close())
	logger.check(t, rival.Name())
	slices.Sort(pauses)
	t.Logf("pauses: %v", pauses)
}

func takeLockTurn(f *os.File, holders *atomic.Int32) error {
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("flock: %w", err)
	}
	var err error
	if holders.Add(1) > 1 {
		err = errors.New("an exclusive lock has two holders")
	}
	time.Sleep(time.Millisecond)
	holders.Add(-1)
	return errors.Join(err, unix.Flock(int(f.Fd()), unix.LOCK_UN))
}

func awaitSteps(t *testing.T, loops []*busyLoop) {
	var before []int64
	for _, l := range loops {
		before = append(before, l.steps.Load())
	}
	for i, l := range loops {
		testkit.Await(t, fmt.Sprintf("loop %d goes on", i), func() bool { return t.Failed() || l.steps.Load() > before[i]+1 })
	}
}
