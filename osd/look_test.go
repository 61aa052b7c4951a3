package osd

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// What an operator reads of a slow write is where it waited, and whom to look at.
func TestASlowWriteNamesItsStage(t *testing.T) {
	for _, c := range []struct {
		stage, owner string
		hurt, heal   func(*trio)
	}{
		{"replica", "osd.2", func(w *trio) { w.frozen[2] = true }, func(w *trio) { w.frozen[2] = false }},
		{"replica", "osd.1", func(w *trio) { w.stuck[1] = true }, func(w *trio) { w.stuck[1] = false }},
		{"log", "osd.0's own log", func(w *trio) { w.stuck[0] = true }, func(w *trio) { w.stuck[0] = false }},
		{"peering", "it is now on osd.0 and [osd.1]", func(w *trio) { w.frozen[2] = true }, func(w *trio) {
			for _, o := range w.osds[:2] {
				o.Step(&Event{Kind: EvMap, Now: w.now, Map: testMap(2, 2, 0, 0, 1)})
			}
		}},
	} {
		w := newTrio(t)
		w.osds[0].cfg.SlowNs = 1e9
		w.put("o", "quick")
		c.hurt(w)
		tid := w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("!")})
		w.run(15) // 1.5 s
		if _, ok := w.replies[tid]; ok || len(w.slow) > 0 {
			t.Fatalf("%s of %s: answered %v, slow %+v", c.stage, c.owner, ok, w.slow)
		}
		c.heal(w)
		w.run(20)
		if len(w.slow) != 1 || w.slow[0].Stage != c.stage || !strings.HasSuffix(w.slow[0].Owner, c.owner) || w.slow[0].What != `write of "o" in pg 1.0` {
			t.Errorf("slow: %+v, want stage %q, owner %q", w.slow, c.stage, c.owner)
		}
	}
}
