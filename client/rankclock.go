package client

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// rankClock is what a session knows of its rank's wall clock.
type rankClock struct {
	reading  time.Time // zero: the rank is older than version 0.3.0
	received int64     // by Client.now
	skew     time.Duration
}

// observe takes a reading that the rank made between sent and received. The skew is the least by
// which this host's clock can be ahead, so a slow answer shows none.
func (k *rankClock) observe(wall wire.Time, sent, received int64) {
	if wall == (wire.Time{}) {
		*k = rankClock{}
		return
	}
	k.reading, k.received = time.Unix(wall.Sec, int64(wall.Nsec)), received
	if k.skew = time.Since(k.reading); k.skew > 0 {
		k.skew = max(0, k.skew-time.Duration(received-sent))
	}
}

// RankTime returns the time by the clock of rank 0, which is never later than that clock. It
// reports false if the rank is older than version 0.3.0.
func (c *Client) RankTime() (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		if s.num == 0 && !s.clock.reading.IsZero() {
			return s.clock.reading.Add(time.Duration(c.now() - s.clock.received)), true
		}
	}
	return time.Time{}, false
}
