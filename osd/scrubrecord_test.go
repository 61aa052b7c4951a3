package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// restart replaces an OSD by a new core on the same store.
func (w *trio) restart(i int) {
	w.stores[i] = w.stores[i].Crash(func(_ wire.PGID, n int) int { return n })
	cfg := w.osds[i].cfg
	cfg.Stored = func(pg wire.PGID, seq uint64, _ error) {
		w.osds[i].Step(&Event{Kind: EvStored, Now: w.now, PG: pg, Seq: seq})
	}
	w.osds[i] = New(cfg, w.stores[i], w.now)
}

// lead starts an interval under a primary.
func (w *trio) lead(interval uint64, primary wire.OSDID) {
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: testMap(wire.Epoch(interval), interval, primary, 0, 1, 2)})
	}
}

// A deep scrub of a large PG takes days. It must neither begin again nor be put off when the
// primary changes or restarts.
func TestDeepScrubResumesAndKeepsItsDate(t *testing.T) {
	const objects, periodTicks = 300, 2000
	w := newTrioWith(t, Config{ScrubNs: periodTicks * 1e8})
	var afters []string // of the chunks that osd.2 is asked for
	stall := true
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		r, ok := m.(*wire.ScrubReq)
		if !ok || to != 2 || len(r.Record) > 0 {
			return false
		}
		afters = append(afters, r.After)
		return stall || r.After != "" && w.osds[0].pgs[testPG].primary()
	}
	for i := range objects {
		w.send(testPG, 1, fmt.Sprintf("o%03d", i), wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("x")})
	}
	w.run(800) // the first chunk is long enough for its end to be saved, and the second never ends
	stall = false
	w.run(20)

	afters = nil
	w.restart(1)
	w.lead(2, 1)
	w.run(50)
	s := w.osds[1].Query(w.now)[0]
	if len(afters) == 0 || afters[0] != "o127" || s.Scrub.Objects != objects-128 || s.DeepScrubbedAt == 0 {
		t.Fatalf("the new primary has scrubbed after %q: %+v", afters, s)
	}

	afters = nil
	for i := range w.osds {
		w.restart(i)
	}
	w.lead(3, 0)
	w.run(periodTicks - 100)
	if again := w.osds[0].Query(w.now)[0]; len(afters) > 0 || again.DeepScrubbedAt != s.DeepScrubbedAt {
		t.Fatalf("scrubbed early after %q: %+v", afters, again)
	}
	w.run(periodTicks / 2)
	if s := w.osds[0].Query(w.now)[0]; len(afters) == 0 || afters[0] != "" || s.ScrubOverdue {
		t.Fatalf("after a period, scrubbed after %q: %+v", afters, s)
	}
	w.run(periodTicks / 2) // its second chunk never ends
	if s := w.osds[0].Query(w.now)[0]; !s.ScrubOverdue {
		t.Errorf("not overdue after two periods: %+v", s)
	}
}

// A primary of 0.2.0 takes only the answer to its newest request, and sends one every 1.2 s.
func TestABusyMemberAnswersTheNewestScrubRequest(t *testing.T) {
	w := newTrio(t)
	w.put("o", "old")
	var answers []*wire.ScrubMap
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		if m, ok := m.(*wire.ScrubMap); ok {
			answers = append(answers, m)
		}
		return false
	}
	ask := func(seq uint64) {
		w.osds[1].Step(&Event{Kind: EvPeer, Now: w.now, From: inst(0),
			Msg: &wire.ScrubReq{PG: testPG, Interval: 1, Seq: seq, End: true, Deep: true}})
		w.run(12)
	}
	w.holdJobs[1] = true
	ask(1)
	slowRead := fetched(w.sentFor[0], w.now)
	w.put("o", "newer")
	ask(2)
	ask(3)
	w.holdJobs[1] = false
	w.osds[1].Step(slowRead)
	w.run(1)
	if len(answers) != 1 || answers[0].Seq != 3 || answers[0].Objects[0].Size != 5 {
		t.Errorf("answers: %+v", answers)
	}
}
