package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
)

// Periodic work must not grow with the files that are merely open.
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
		c.stop()
		defer c.resume()
		if c.inodes.Active.Len() != 0 {
			t.Errorf("each tick visits %d files, want none", c.inodes.Active.Len())
		}
		visited := c.inodes.Get(w.inos["a"]).Changed.Next()
		valid := c.sessions.With(0).Valid
		stopped.Unlocked(func() { time.Sleep(time.Duration(c.sessions.With(0).Validity)) })
		if c.sessions.With(0).Valid == valid || op.Fired(visited) {
			t.Error("there was no renewal, or it has visited a file that nobody waits for")
		}
	})
}
