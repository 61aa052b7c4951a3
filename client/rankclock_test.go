package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

func TestSkewIsWhatDelayCannotExplain(t *testing.T) {
	for _, c := range []struct{ readingAge, roundTrip, want time.Duration }{
		{0, 0, 0},
		{9 * time.Second, 10 * time.Second, 0},
		{time.Hour, time.Second, time.Hour - time.Second},
		{-time.Hour, time.Second, -time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			var k rankClock
			if k.observe(wire.TimeOf(time.Now().Add(-c.readingAge)), 0, int64(c.roundTrip)); k.skew != c.want {
				t.Errorf("%+v: the skew is %v", c, k.skew)
			}
		})
	}
}
