package server

import (
	"slices"
	"testing"
)

const testMapBytes = 1 << 20

// ask lets n peers like the model request a transfer. It returns them, and how many may begin at once.
func ask(q *mapQueue, n int, model turn) (peers []*turn, begun int) {
	for range n {
		t := new(model)
		if q.request(t) {
			q.begin(t, 0, testMapBytes)
			begun++
		}
		peers = append(peers, t)
	}
	return peers, begun
}

func TestDaemonsWaitOnlyForDaemons(t *testing.T) {
	var q mapQueue
	mounts, begun := ask(&q, mapPlaces+1, turn{places: 1})
	if begun != mapPlaces {
		t.Fatalf("%d transfers to mounts run at once", begun)
	}
	daemons, begun := ask(&q, mapPlaces+1, turn{daemon: true, places: 1})
	if begun != mapPlaces {
		t.Fatalf("%d transfers to daemons run beside those to mounts", begun)
	}
	for _, done := range slices.Concat(mounts[:mapPlaces], daemons[:2]) {
		q.leave(done)
	}
	for _, want := range []*turn{daemons[mapPlaces], mounts[mapPlaces]} {
		if got := q.next(0); got != want {
			t.Fatalf("the turn went to %+v, want %+v", got, want)
		}
		q.begin(want, 0, testMapBytes)
	}
}

func TestSilentPeersLeaveTheQueueWithoutATurn(t *testing.T) {
	var q mapQueue
	peers, _ := ask(&q, 500, turn{places: 1})
	alive := peers[400]
	alive.asked = waiterSilence
	q.leave(peers[0])
	if got := q.next(waiterSilence); got != alive {
		t.Fatalf("the turn went to %+v", got)
	}
	if peers[399].busy() {
		t.Error("a peer that was passed over could not ask again")
	}
}

func TestOnlyATransferWithoutProgressLosesItsPlace(t *testing.T) {
	var q mapQueue
	const slow, stalled = 1, 2
	ask(&q, 1, turn{conn: slow, places: mapPlaces / 2})
	stalls, _ := ask(&q, 1, turn{conn: stalled, places: mapPlaces / 2})
	left := map[ConnID]int{slow: testMapBytes, stalled: testMapBytes}
	for _, step := range []struct {
		now       int64
		taken     int
		abandoned []*turn
	}{{stallLimit - 1, mapPlaces, nil}, {stallLimit, mapPlaces / 2, nil}, {abandonLimit, mapPlaces / 2, stalls}} {
		left[slow]--
		ended, abandoned := q.review(step.now, func(id ConnID) int { return left[id] })
		if len(ended) > 0 || q.others.taken != step.taken || !slices.Equal(abandoned, step.abandoned) {
			t.Fatalf("at %d ns, %d have ended, %d are abandoned and %d places are taken", step.now, len(ended), len(abandoned), q.others.taken)
		}
	}
	if ended, _ := q.review(abandonLimit, func(ConnID) int { return 0 }); len(ended) != 1 || !q.idle() || q.others.taken != 0 {
		t.Errorf("%d have ended, and %d places stay taken", len(ended), q.others.taken)
	}
}
