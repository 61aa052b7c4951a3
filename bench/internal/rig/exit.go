// Package rig holds what the measurements share: flags, child processes, dev clusters, mounts,
// control groups and medians.
//
// A measurement cannot go on after an error, so these functions return none. They undo, newest
// first, whatever has been set up, and end the program. A signal has the same effect.
package rig

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
)

var (
	mu     sync.Mutex // exit keeps it, so that no goroutine sets up anything during the clean-up
	undo   []func() error
	failed bool

	errSignal = errors.New("interrupted") // not printed
)

// Main runs a measurement, cleans up and exits.
func Main(run func()) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed pipe must not skip the clean-up
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	go func() { <-signals; exit(errSignal) }()
	run()
	exit(nil)
}

// Defer runs f when the enclosing Scope or the program ends. f must not call this package's
// exported functions, except Do.
func Defer(f func() error) {
	mu.Lock()
	defer mu.Unlock()
	undo = append(undo, f)
}

// Scope runs f, and then undoes what it has set up.
func Scope(f func()) {
	mu.Lock()
	depth := len(undo)
	mu.Unlock()
	f()
	mu.Lock()
	err := unwind(depth)
	mu.Unlock()
	Must(err)
}

func unwind(depth int) (err error) {
	for _, f := range slices.Backward(undo[depth:]) {
		err = errors.Join(err, f())
		failed = failed || err != nil
	}
	undo = undo[:depth]
	return err
}

func exit(cause error) {
	mu.Lock()
	report := func(err error) {
		failed = failed || err != nil
		if err != nil && err != errSignal {
			fmt.Fprintf(os.Stderr, "bench %s: %v\n", flag.CommandLine.Name(), err)
		}
	}
	report(cause)
	report(unwind(0))
	if failed {
		os.Exit(1)
	}
	os.Exit(0)
}

// Must ends the program if err is not nil. Any goroutine may call it.
func Must(err error) {
	if err != nil {
		exit(err)
	}
}

// Get is Must for a call that also returns a value.
func Get[T any](value T, err error) T {
	Must(err)
	return value
}

// Failf ends the program with a message.
func Failf(format string, args ...any) { exit(fmt.Errorf(format, args...)) }
