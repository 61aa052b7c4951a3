// Package leash keeps tests with real mounts from hanging, and from leaving anything behind.
//
// A system call on a mount that nobody serves any more does not return, and then neither the test
// nor its process can end: the kernel does not let go of a thread that waits for an answer. So each
// test has a deadline (Hold). When it is over, what the test waits for is printed, its mounts are
// ended and its processes are killed, so that its system calls return errors and it fails by itself.
// Main does the same for whatever the whole run leaves, also when the run is killed.
//
// What belongs to a test is known by its directories (Dir): mounts at or below them, and processes
// that have one of them among their arguments.
package leash

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// Limit is how long a test has that does not say otherwise.
const Limit = 6 * time.Minute

// respite is what a test has for failing, when nothing holds it any more.
const respite = 3 * time.Minute

type leash struct {
	t     testing.TB
	ends  time.Time
	timer *time.Timer
	look  []func() string
	dirs  []string
	bit   bool
}

var (
	mu      sync.Mutex
	leashes = map[string]*leash{} // by name of the test
)

// of is the leash of a test. mu is held.
func of(t testing.TB) *leash {
	l := leashes[t.Name()]
	if l == nil {
		l = &leash{t: t}
		l.timer = time.AfterFunc(Limit, l.bite)
		leashes[t.Name()] = l
		t.Cleanup(func() { // the first to be registered is the last to run: it covers the others
			mu.Lock()
			defer mu.Unlock()
			l.timer.Stop()
			delete(leashes, t.Name())
		})
	}
	return l
}

// Hold gives a test so much time from now on, or with 0 at least Limit, and those that it is a part of what
// they need to go on after it. look, if any, says what it waits for.
func Hold(t testing.TB, limit time.Duration, look func() string) {
	mu.Lock()
	defer mu.Unlock()
	if l := of(t); limit > 0 {
		l.ends = time.Time{}
	} else {
		limit = Limit
	}
	for n, l := range leashes {
		switch {
		case n == t.Name():
			l.extend(limit)
		case strings.HasPrefix(t.Name(), n+"/"):
			l.extend(limit + 2*respite)
		}
	}
	if look != nil {
		leashes[t.Name()].look = append(leashes[t.Name()].look, look)
	}
}

func (l *leash) extend(by time.Duration) {
	if ends := time.Now().Add(by); l.ends.Before(ends) {
		l.ends = ends
		l.timer.Reset(by)
	}
}

// Dir makes a directory of a test's own, on a disk, which is removed when the test has ended.
// CAPSTAN_KEEP keeps those of tests that failed.
func Dir(t testing.TB, name string) string {
	t.Helper()
	dir, err := os.MkdirTemp(base, name)
	if err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	l := of(t)
	l.dirs = append(l.dirs, dir)
	mu.Unlock()
	t.Cleanup(func() {
		if left := Free(dir); left != nil {
			t.Logf("left behind:\n%s", strings.Join(left, "\n"))
		}
		switch {
		case len(mountsAt([]string{dir})) > 0: // the files would be the volume's
			t.Errorf("a mount stays at %s", dir)
		case t.Failed() && os.Getenv(keepEnv) != "":
			t.Logf("kept: %s", dir)
		default:
			if err := os.RemoveAll(dir); err != nil {
				t.Errorf("the directory of the test: %v", err)
			}
		}
	})
	return dir
}

// bite is when the time is over.
func (l *leash) bite() {
	mu.Lock()
	name := l.t.Name()
	if leashes[name] != l || time.Now().Before(l.ends) || l.bit {
		mu.Unlock()
		return
	}
	l.bit = true
	dirs, look := markTimeout(l.t)
	mu.Unlock()

	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	fmt.Fprintf(os.Stderr, "leash: %s has not ended in time\n%s\n%s\n", name, ask(look), stacks)
	mu.Lock() // it cannot end meanwhile
	if leashes[name] == l {
		l.t.Errorf("it had not ended in time: its mounts are ended, its processes killed")
	}
	mu.Unlock()
	keepDumps(name, dirs)
	fmt.Fprintln(os.Stderr, strings.Join(Free(dirs...), "\n"))

	time.Sleep(respite)
	mu.Lock()
	defer mu.Unlock()
	if leashes[name] == l {
		Free(base)
		panic("leash: " + name + " does not end, though nothing of its own is left to wait for")
	}
}

// ask lets the test's friends say what it waits for, for as long as that does not hang as well.
func ask(look []func() string) string {
	said := make(chan string)
	go func() {
		for _, f := range look {
			said <- f()
		}
		close(said)
	}()
	var all strings.Builder
	for end := time.After(time.Minute); ; {
		select {
		case s, more := <-said:
			if !more {
				return all.String()
			}
			all.WriteString(s)
		case <-end:
			return all.String() + "(the rest is not to be had)"
		}
	}
}
