package witness

import (
	"math/rand/v2"
	"time"
)

// The default timeouts that a fault can outlast.
const (
	ReconnectWindow = 3 * time.Second // also a rank's lease
	RevokeDeadline  = 10 * time.Second
	SessionValidity = 15 * time.Second
	StreamTimeout   = 20 * time.Second
	SessionExpiry   = 20 * SessionValidity
)

// ShortTimeouts are those that a test in real time can cross often.
var ShortTimeouts = []time.Duration{ReconnectWindow, RevokeDeadline, SessionValidity, StreamTimeout}

// Around draws a duration on either side of one of the timeouts. A timer may have started before the
// fault, or start after it, so the range is wide.
func Around(rng *rand.Rand, timeouts ...time.Duration) time.Duration {
	const beforeMs, afterMs = 2500, 3500
	return timeouts[rng.IntN(len(timeouts))] + time.Duration(rng.IntN(beforeMs+afterMs)-beforeMs)*time.Millisecond
}
