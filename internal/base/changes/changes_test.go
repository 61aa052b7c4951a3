package changes

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestEachOverflowLeavesOneGap(t *testing.T) {
	q := NewQueue()
	for range 2 {
		q.Push(make([]Event, MaxQueued+5)...)
		q.Push(Event{Errno: 1})
		if last := q.Take(2 * MaxQueued)[MaxQueued:]; !slices.Equal(last, []Event{{Gap: true}, {Errno: 1}}) {
			t.Errorf("the queue ends with %+v", last)
		}
	}
}

func TestTheLargestPageFits(t *testing.T) {
	const most = math.MaxUint64
	e := Event{Watched: most, Errno: 255, Change: wire.Change{Seq: most, Kinds: 255, Name: strings.Repeat("x", wire.MaxName),
		Ino: most, Type: math.MaxUint32, Fingerprint: most, Author: most}}
	if n := len(EncodePage(slices.Repeat([]Event{e}, PageEvents+1))); n > PageBytes {
		t.Errorf("%d bytes", n)
	}
}
