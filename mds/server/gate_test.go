package server

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/mds"
)

const messageTime = 30 * time.Microsecond

// crowd runs clients through a gate on the clock of a synctest bubble.
type crowd struct {
	*gate
	t      *testing.T
	inside atomic.Int32
	steps  [8]atomic.Int64 // by client; 0: all
	stop   atomic.Bool
	floods sync.WaitGroup
}

func newCrowd(t *testing.T) *crowd { return &crowd{gate: newGate(), t: t} }

func (c *crowd) send(client mds.SessionKey, n int) {
	for n > 0 {
		n -= c.serve(client, n, func() bool { return true }, func(int) bool {
			if c.inside.Add(1) != 1 {
				c.t.Error("two clients are in the rank")
			}
			time.Sleep(messageTime)
			c.steps[0].Add(1)
			c.steps[client].Add(1)
			c.inside.Add(-1)
			return false
		}, func() {})
	}
}

func (c *crowd) flood(client mds.SessionKey, batch int) {
	c.floods.Go(func() {
		for !c.stop.Load() {
			c.send(client, batch)
		}
	})
}

func (c *crowd) end() {
	c.stop.Store(true)
	c.floods.Wait()
}

func TestRequestWaitsForOneMessageOfAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t)
		defer c.end()
		for client := range mds.SessionKey(3) {
			c.flood(2+client, 64)
		}
		time.Sleep(100 * time.Millisecond)
		for range 200 {
			time.Sleep(997 * time.Microsecond)
			before := c.steps[0].Load()
			c.send(1, 1)
			if n := c.steps[0].Load() - before - 1; n > 1 {
				t.Fatalf("%d messages of the floods ran before a request", n)
			}
		}
	})
}

func TestFloodsGetEqualTimeWhateverTheirBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t)
		c.flood(1, 64)
		c.flood(2, 1)
		time.Sleep(time.Second)
		c.end()
		if large, small := c.steps[1].Load(), c.steps[2].Load(); large > 2*small || small > 2*large {
			t.Errorf("%d messages in large batches, and %d single ones", large, small)
		}
	})
}
