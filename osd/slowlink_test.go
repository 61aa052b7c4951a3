package osd

import (
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// slowLink delivers messages in order, after a delay.
type slowLink struct {
	delay time.Duration
	queue []*Event
}

func (l *slowLink) send(e *Event) { l.queue = append(l.queue, e) }

func (l *slowLink) deliver(to *OSD, now int64) {
	for len(l.queue) > 0 && l.queue[0].Now+int64(l.delay) <= now {
		e := l.queue[0]
		l.queue = l.queue[1:]
		e.Now = now
		to.Step(e)
	}
}

// missWrite makes osd.2 a learner that lacks one write.
func (w *trio) missWrite() {
	w.put("o", "old")
	w.frozen[2] = true
	w.learning(2)
	w.run(30)
	w.put("o", "new")
	w.frozen[2] = false
	w.learning(3)
}

// A link's queue may be much longer than the resend timeout. Each start makes the primary send its
// entries again, so a learner that kept starting would also keep that queue long.
func TestALearnerIsFilledBehindALongQueue(t *testing.T) {
	for _, delay := range []time.Duration{500 * time.Millisecond, 5 * time.Second, 20 * time.Second} {
		for _, byCopy := range []bool{false, true} {
			t.Run(fmt.Sprint(delay, " byCopy=", byCopy), func(t *testing.T) {
				w := newTrio(t)
				w.missWrite()
				if byCopy {
					w.osds[2].pgs[testPG].learner.Invalidate()
					w.osds[2].pgs[testPG].learner.Begin()
				}
				starts := 0
				w.lose = func(_ wire.OSDID, m wire.Message) bool {
					if _, ok := m.(*wire.LearnStart); ok {
						starts++
					}
					return false
				}
				w.links[2].delay = delay
				w.run(int(10 * delay / (100 * time.Millisecond)))
				if got := w.at(2, "o"); got != "new" || !w.osds[2].pgs[testPG].learner.Complete() {
					t.Errorf("osd.2 has %q: %+v", got, w.osds[2].Query(w.now))
				}
				if starts > 10 {
					t.Errorf("the primary started the learner %d times", starts)
				}
			})
		}
	}
}

// Waiting longer for an answer must not delay a learner whose requests were lost.
func TestALearnerStartsSoonAfterItsPrimaryHearsIt(t *testing.T) {
	w := newTrio(t)
	w.missWrite()
	w.frozen[2] = true
	w.run(100)
	w.frozen[2] = false
	w.run(5)
	if !w.osds[2].pgs[testPG].learner.Started() {
		t.Errorf("not started: %+v", w.osds[2].Query(w.now))
	}
}

// The log tells which objects have changed since a listing was made. Once it no longer reaches back to
// the listing, an object that was created since would look like a surplus one, and be deleted.
func TestALearnerIgnoresAListingOlderThanItsLog(t *testing.T) {
	w := newTrio(t)
	w.missWrite()
	pg := w.osds[2].pgs[testPG]
	pg.learner.Invalidate()
	pg.learner.Begin()
	var late *wire.CopyRange
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		listing, isListing := m.(*wire.CopyRange)
		if late == nil {
			late = listing
		}
		return isListing
	}
	w.run(10)
	if late == nil {
		t.Fatal("the primary has sent no listing")
	}
	w.put("created", "data")
	created := pg.log.Last()
	for writes := 0; pg.log.Tail().Less(created); writes++ {
		if writes == 10000 {
			t.Fatal("the learner does not trim its log")
		}
		w.put("o", "newer")
	}
	w.osds[2].Step(&Event{Kind: EvPeer, Now: w.now, From: inst(0), Msg: late})
	w.lose = nil
	w.run(30)
	if got := w.at(2, "created"); got != "data" || !pg.learner.Complete() {
		t.Errorf("osd.2 has %q: %+v", got, w.osds[2].Query(w.now))
	}
}
