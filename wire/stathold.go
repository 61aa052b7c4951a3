package wire

import "time"

// Limits of Request.HoldUs, which keep readers from starving a file's writers.
const (
	MaxStatHold  = 50 * time.Millisecond
	StatHoldRest = 9 // after a hold, the file gets no other for so many times as long
)
