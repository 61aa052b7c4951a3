package server

import (
	"io"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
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
	// On a busy host, another thread may take the pipe's event and then wait for a core throughout an
	// attempt. Without the poller the reader lags in every attempt.
	const attempts, rounds = 20, 200
	var written int64
	for range attempts {
		missed := 0
		for range rounds {
			if _, err := w.Write([]byte{0}); err != nil {
				t.Fatal(err)
			}
			p.worked(pollEvery)
			if err := p.pollIfDue(); err != nil {
				t.Fatal(err)
			}
			if read.Load() < written { // one behind is allowed: the scheduler now and then changes the order
				missed++
			}
			written++
		}
		if missed <= rounds/10 {
			return
		}
		testkit.Await(t, "the reader", func() bool { return read.Load() >= written })
	}
	t.Errorf("the reader lagged in each of %d attempts", attempts)
}

func TestDaemonsGetAsLongATurnAsTheClientsHad(t *testing.T) {
	for clients, want := range map[time.Duration]int{0: 100, 10 * pollEvery: 10, time.Second: 2} {
		var p netPoller
		polls := 0
		for range 100 {
			p.takeTurns(func() {
				polls++
				p.worked(clients)
			})
			p.worked(pollEvery)
		}
		if polls != want {
			t.Errorf("100 replies wait for %d rounds of %v, want %d", polls, clients, want)
		}
	}
}
