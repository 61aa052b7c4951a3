package lockcert

import (
	"context"
	"time"
)

// A verdict may rest on a call that has not returned. That must be the file system's doing, and not
// that of a slow connection or a lost worker. So the time is measured between two pings of all the
// check's workers: the first follows the request, and the answer to the second follows the reply.

const (
	// promptly is how long a call is awaited before the first ping. Nearly all return by then.
	promptly = 100 * time.Millisecond
	// A ping that takes stallTime longer than usual shows a stall, which may have stopped the file
	// system's network too. The calls then get their time again, up to maxStalls times.
	stallTime = time.Second
	maxStalls = 3
)

// await reports whether the calls have ended within d. Between hosts, each step of a program has d.
func (t *T) await(d time.Duration, calls ...*call) bool {
	if waitFor(min(d, promptly), calls...) {
		return true
	}
	for stalls := 0; ; {
		before := answered(calls)
		t.mustPing()
		if waitFor(d, calls...) {
			return true
		}
		began := time.Now()
		t.mustPing()
		switch {
		case waitFor(0, calls...):
			return true
		case t.remote() && answered(calls) > before:
		case time.Since(began) > t.rtt()+stallTime && stalls < maxStalls:
			stalls++
		default:
			return false
		}
	}
}

// waitFor reports whether the calls have ended within d. It ends the check if a worker is lost.
func waitFor(d time.Duration, calls ...*call) bool {
	limit := time.NewTimer(d)
	defer limit.Stop()
	for _, c := range calls {
		if c.ended() {
			continue
		}
		select {
		case <-c.done:
		case <-c.w.life.Done():
			panic(broken{context.Cause(c.w.life)})
		case <-limit.C:
			return false
		}
	}
	return true
}

func answered(calls []*call) (n int) {
	for _, c := range calls {
		n += len(c.snapshot())
	}
	return n
}

// ping returns an error unless all workers of the check answer.
func (t *T) ping() error {
	var pings []*call
	for _, w := range t.workers {
		pings = append(pings, w.w.send(request{Ping: true}, w.id))
	}
	for _, c := range pings {
		if err := c.expect(c.done); err != nil {
			return err
		}
	}
	return nil
}

func (t *T) mustPing() { orBroken(t.ping()) }

// expect waits for a reply that does not depend on the file system.
func (c *call) expect(reply <-chan struct{}) error {
	select {
	case <-reply:
		return nil
	case <-c.w.life.Done():
		return context.Cause(c.w.life)
	case <-time.After(c.w.host.timeout):
		return c.w.host.lose("worker %c has not answered for %v", 'A'+c.id, c.w.host.timeout)
	}
}

func orBroken(err error) {
	if err != nil {
		panic(broken{err})
	}
}
