package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Requests are replayed in the order in which they were answered, not by tid. A watermark during client
// replay could cover one that has yet to run, and its client would not replay it after another crash.
func TestNoWatermarkDuringClientReplay(t *testing.T) {
	w := newWorld(t, 1)
	a := w.client()
	w.quiet()
	s, pos := w.r.sessions.All()[0], w.r.log.Durable()
	marked := func() bool {
		for _, m := range w.r.eff.Sends {
			if safe, ok := m.Msg.(*wire.Safe); ok && m.To == a.key && safe.Tid == 100 {
				return true
			}
		}
		return false
	}
	w.r.env.State = clustermap.RankClientReplay
	w.r.sessions.NoteUnsafe(s, 100, pos)
	w.r.sessions.SendSafe()
	if marked() {
		t.Fatal("a watermark was sent")
	}
	w.r.env.State = clustermap.RankActive
	w.r.sessions.Activate()
	if !marked() {
		t.Error("the active rank does not send it")
	}
}
