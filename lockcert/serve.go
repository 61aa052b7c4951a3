package lockcert

import (
	"encoding/gob"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// serveAgent is the life of a remote agent. It cleans up and ends when it is told to, with its input,
// at a signal, or when the coordinator has gone silent.
func serveAgent(version int) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	// SIGPIPE must not end the agent: a write to a dead worker raises it too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	enc := gob.NewEncoder(lineWriter{os.Stdout, fromAgent})
	if err := enc.Encode(greeting{version}); err != nil {
		return err
	}
	// The output may block for good. Then answers are dropped, so that workers can still be reaped.
	answers, ending := make(chan answer), make(chan struct{})
	go func() {
		for ans := range answers {
			if enc.Encode(ans) != nil {
				signals <- syscall.SIGHUP // the coordinator has gone
				return
			}
		}
	}()
	a := newAgent(selfAsWorker(), func(ans answer) {
		select {
		case answers <- ans:
		case <-ending:
		}
	})
	orders := make(chan order)
	go func() {
		defer close(orders)
		for dec := gob.NewDecoder(newLineReader(os.Stdin, toAgent, io.Discard)); ; {
			var o order
			if dec.Decode(&o) != nil {
				return
			}
			orders <- o
		}
	}()
	obey(a, orders, signals)
	close(ending)
	return a.close()
}

func obey(a *agent, orders <-chan order, signals <-chan os.Signal) {
	limit := 2 * defaultHostTimeout
	for silence := time.NewTimer(limit); ; silence.Reset(limit) {
		select {
		case o, open := <-orders:
			if !open || o.Action == quit {
				return
			}
			if o.Action == keepAlive {
				limit = o.Delay
			}
			a.handle(o)
		case <-signals:
			return
		case <-silence.C:
			return
		}
	}
}

func selfAsWorker() []string { return []string{"/proc/self/exe", Verb} }
