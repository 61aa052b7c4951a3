package server

import (
	"io"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
)

func TestBusyGoroutineLetsAReadyReaderRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	p, err := newNetPoller()
	if err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range []io.Closer{r, w, p.file} {
		t.Cleanup(func() {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	var read atomic.Int64
	go func() {
		for b := make([]byte, 1); ; read.Add(1) {
			if _, err := r.Read(b); err != nil {
				return
			}
		}
	}()
	const rounds = 200
	missed := 0
	for i := range int64(rounds) {
		if _, err := w.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		p.worked(pollEvery)
		if err := p.pollIfDue(); err != nil {
			t.Fatal(err)
		}
		if read.Load() < i { // one behind is allowed: the scheduler now and then changes the order
			missed++
		}
	}
	if missed > rounds/10 {
		t.Errorf("the reader lagged in %d of %d rounds", missed, rounds)
	}
}
