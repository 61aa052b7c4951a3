package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// What a rank has from the journal leaves a full cache like anything else, though nobody has asked for it in this life.
func TestWhatAReplayBringsIsTrimmed(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.SegmentBytes = 1 << 20
	w.crash()
	w.restart()
	c := w.client()
	d := c.mkdir(root, "d")
	for i := range 300 {
		c.drop(c.create(d, fmt.Sprint("f", i)))
	}
	w.quiet()
	w.cfg.CacheBytes = 150 << 10
	w.crash()
	w.restart()
	for i := 0; w.r.cache.Used() > w.cfg.CacheBytes; i++ {
		if i == 300 {
			t.Fatalf("%+v", w.r.Memory())
		}
		c.post(0, &wire.Renew{Seq: uint64(w.now)})
		w.tick(10e6)
		w.quiet()
	}
}
