package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Periodic work holds the client's lock, so it must not grow with the files that are merely open.
func TestTicksAndRenewalsSkipAnIdleOpenFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.play(t, "file a caps=pAsLsXsFscr size=4")
		w.play(t, "handle f a r")
		c := w.c
		time.Sleep(2 * c.cfg.WantedDelay)
		synctest.Wait()
		if open := c.Metrics().Open; open != 1 {
			t.Errorf("%d files count as open, want 1", open)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.dirty) != 0 {
			t.Errorf("each tick visits %d files, want none", len(c.dirty))
		}
		visited := c.inodes[w.inos["a"]].changed.wait()
		c.rank0.renewSent[1<<20] = c.now()
		c.rank0.onRenewAck(&wire.RenewAck{Seq: 1 << 20})
		select {
		case <-visited:
			t.Error("a renewal visits a file that nobody waits for")
		default:
		}
	})
}
