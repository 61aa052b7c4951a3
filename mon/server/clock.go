package server

import "time"

// longestStep is the most that the core's clock advances between two readings.
const longestStep = 5 * tickEvery

// listeningClock leaves out the time for which this process stood still. The daemons may have been
// sending all along, so that time is not their silence. A slow clock only lengthens lease waits.
type listeningClock struct {
	read    time.Time
	elapsed time.Duration
}

func (c *listeningClock) at(now time.Time) int64 {
	c.elapsed += min(now.Sub(c.read), longestStep)
	c.read = now
	return int64(c.elapsed)
}
