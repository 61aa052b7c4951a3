package guard

import (
	"bytes"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// grace is what a process that is killed has for closing its descriptors by itself.
	grace = 100 * time.Millisecond
	// tries bounds how often a connection is ended of which the process does not die.
	tries = 60
)

// A guard begins here, before the program's other packages have filled their tables: it needs none
// of them, and there is one for each mount.
func init() {
	if os.Args[0] != Name {
		return
	}
	var dev uint64
	var pid, tid int
	if len(os.Args) == 5 {
		dev, _ = strconv.ParseUint(os.Args[2], 10, 64)
		pid, _ = strconv.Atoi(os.Args[3])
		tid, _ = strconv.Atoi(os.Args[4])
	}
	if dev == 0 || pid == 0 || tid == 0 {
		fmt.Fprintf(os.Stderr, "%s: mounts start it by themselves\n", Name)
		os.Exit(2)
	}
	watch(os.Args[1], dev, pid, tid)
	os.Exit(0)
}

// watch returns when the mount is gone or has been let go of.
func watch(dir string, dev uint64, pid, tid int) {
	// Who stops all processes of a service means the mount, which may still have to write back.
	// The signals are caught, because a successor would inherit that they are ignored.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	deaths := make(chan os.Signal, 1)
	signal.Notify(deaths, syscall.SIGCONT)
	_ = os.WriteFile("/proc/self/comm", []byte(Name), 0) // else it is "exe" in ps
	unix.CloseOnExec(3)
	began, gone := time.Now(), make(chan struct{})
	var order atomic.Pointer[message]
	order.Store(&message{})
	go func() {
		defer close(gone)
		for m, err := receive(3); err == nil; m, err = receive(3) {
			order.Swap(new(m)).close()
		}
	}()
	for !dies(pid, tid, gone) { // at once: it may have died before we listened
		select {
		case <-gone:
		case <-deaths: // or somebody else's signal
		}
	}
	awaitInert(pid, gone)
	if m := *order.Load(); m.kind == msgArm && restart(dir, m, time.Since(began)) {
		return
	} else if m.kind == msgArm || m.kind == msgWatch {
		select {
		case <-report(dir, m):
		case <-gone:
		}
	}
	wait := time.After(grace / 10)
	for range tries {
		select {
		case <-gone:
			return
		case <-wait:
		}
		err := abortLiving(dir, dev)
		say(dir, pid, err)
		wait = time.After(time.Second)
	}
}

func say(dir string, pid int, err error) {
	at := time.Now().UTC().Format(time.RFC3339)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s %s: process %d of the mount %s is killed and cannot die, and its connection cannot be ended: %v\n", at, Name, pid, dir, err)
		return
	}
	fmt.Fprintf(os.Stderr, "%s %s: process %d of the mount %s is killed and could not die: its connection is ended\n", at, Name, pid, dir)
}

// dies reports whether thread tid of process pid is dead or dies soon: the signal comes a moment before.
func dies(pid, tid int, gone <-chan struct{}) bool {
	for range 50 {
		if dead(pid, tid) {
			return true
		}
		select {
		case <-gone:
			return true
		case <-time.After(10 * time.Millisecond):
		}
	}
	return false
}

// dead reports whether the thread is, which else lives as long as its process.
func dead(pid, tid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", pid, tid))
	if err != nil {
		return true
	}
	_, rest, _ := bytes.Cut(b[bytes.LastIndexByte(b, ')')+1:], []byte(" "))
	return bytes.HasPrefix(rest, []byte("Z")) || bytes.HasPrefix(rest, []byte("X"))
}
