package session

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/wire"
)

// flood keeps the window full against a rank that needs service for each request. It returns how long
// the last request waited in the rank's queue, and the share of the time in which the rank worked.
func flood(w *asyncWindow, roundTrip, service time.Duration) (queued time.Duration, used float64) {
	const requests = 50_000
	var now, free time.Duration
	var answers []time.Duration
	for tid, answered := 1, 0; tid <= requests; tid++ {
		for w.full() {
			now = answers[answered]
			answered++
			w.answered(wire.Tid(answered), int64(now))
		}
		w.sent(wire.Tid(tid), int64(now))
		queued = max(free-now, 0)
		free = now + queued + service
		answers = append(answers, free+roundTrip)
	}
	return queued, float64(requests*service) / float64(free)
}

func TestAFloodKeepsTheRankBusyAndItsQueueShort(t *testing.T) {
	for _, c := range []struct{ roundTrip, service time.Duration }{
		{100 * time.Microsecond, 20 * time.Microsecond},
		{100 * time.Microsecond, 4 * time.Millisecond},
		{100 * time.Millisecond, 100 * time.Microsecond},
	} {
		var w asyncWindow
		w.noteUser(1001, 0)
		w.noteUser(1002, 0)
		if queued, used := flood(&w, c.roundTrip, c.service); int64(queued) > 2*queueTarget || used < 0.9 {
			t.Errorf("%+v: requests wait %v, and the rank works %.2f of the time", c, queued, used)
		}
	}
}

func TestOnlyASharedSessionHasAWindow(t *testing.T) {
	for lister, want := range map[uint32]int{1001: maxUnsafeAsync, 1002: firstWindow} {
		s, _ := newSession(sessiontable.ClientOpen)
		s.reads = map[wire.Tid]*Call{}
		s.Start(&Call{Req: &wire.Request{Op: wire.OpLookup, UID: lister, PID: 1}})
		started := 0
		for ; s.AsyncFull() == nil; started++ {
			s.Start(&Call{Async: true, Req: &wire.Request{Op: wire.OpMknod, UID: 1001, PID: 2}})
		}
		if started != want {
			t.Errorf("after a lookup by user %d, %d requests of user 1001 start, want %d", lister, started, want)
		}
		s.drop(s.kept[0])
		if s.AsyncFull() != nil {
			t.Errorf("after a lookup by user %d, the end of a request makes no room", lister)
		}
	}
}
