package osd

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// Recovery reads a large object from a slow disk, and nobody waits for that: clients are served, also those
// that write to the very object. The learner gets what is there when the copy is made, no older bytes.
func TestClientsDoNotWaitForCopies(t *testing.T) {
	large := strings.Repeat("x", 100<<10)
	for _, change := range []bool{false, true} {
		w := newTrio(t)
		w.away(2)
		w.put("large", large)
		w.op("small", wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("y")})
		w.holdJobs[0] = true
		w.learning(3)
		w.run(5)
		if len(w.sentFor) != 1 || w.at(2, "large") != "" {
			t.Fatalf("%d reads under way", len(w.sentFor))
		}
		want := large[:100]
		if change {
			if errno := w.write("large", 0, "new"); errno != 0 {
				t.Fatal(errno)
			}
			want = "new" + want[3:]
		}
		w.holdJobs[0] = false
		w.finish(w.sentFor[0])
		w.run(20)
		if got := w.at(2, "large"); got != want || w.at(2, "small") != "y" {
			t.Errorf("changed meanwhile: %v: the learner has %.20q and %q", change, got, w.at(2, "small"))
		}
		if s := w.osds[2].Query(w.now)[0]; s.Missing != 0 {
			t.Errorf("not filled: %+v", s)
		}
	}
}

// The disk takes longer for an object than a learner waits before it asks again, and clients write to what it lacks all the
// time, which it then wants first. What has been read is sent all the same: else there would be no end.
func TestWhatWasReadAheadIsSent(t *testing.T) {
	w := newTrio(t)
	w.away(2)
	const objects = 12
	name := func(i int) string { return string(rune('a' + i%objects)) }
	for i := range objects {
		w.put(name(i), strings.Repeat("x", 100<<10))
	}
	w.holdJobs[0] = true
	w.lose = func(to wire.OSDID, m wire.Message) bool { // the member is of an earlier release
		_, request := m.(*wire.CopyGet)
		return request && to == 1
	}
	w.learning(3)
	done := 0
	for i := range 2 * objects {
		w.write(name(i*5), 0, "new")
		w.run(5)
		for n := len(w.sentFor); done < n; done++ {
			w.finish(w.sentFor[done])
		}
	}
	if n := w.osds[0].Stats().Copied; n < objects {
		t.Errorf("%d objects copied after %d reads", n, done)
	}
}
