package pipe

import (
	"testing"
	"time"
)

func TestBurstsOfAnswersDoNotLookLikeAFastLink(t *testing.T) {
	const object, each, burst = 4 << 20, int64(40 * time.Millisecond), 8
	var p Meter
	p.End(object, 0, each, p.Begin(0))
	for now := each; now < 100*each; now += burst * each {
		for range burst {
			p.Begin(now)
		}
		p.End(object, now, now+(burst-1)*each, false)
		for i := range int64(burst - 1) {
			p.End(object, now, now+burst*each-(burst-2-i), false)
		}
	}
	if got := p.Capacity(); got < gain*object/2 || got > 2*gain*object {
		t.Errorf("a disk that stores one object at a time is to have %d in flight", got/object)
	}
}
