package capstate

import "time"

// Without Fs on a directory, every path walk through it costs a GETATTR, which the client answers
// from As. Only a request brings Fs back, and that pauses the hosts that change the directory. So
// the client asks soon after it has lost Fs, and ever more rarely while that fails to last.
const (
	firstRegain     = int64(20 * time.Millisecond)
	maxRegainDouble = 12                      // up to 82 s
	regainLasts     = int64(10 * time.Second) // Fs that is held for so long resets the pause
)

// Regain is the state of one directory.
type Regain struct {
	since int64 // the loss of Fs, or the last attempt
	tries uint8
}

// Lost notes the loss of Fs.
func (r *Regain) Lost(now int64) {
	if now-r.since >= regainLasts {
		r.tries = 0
	}
	r.since = now
}

// Due reports whether a permission check is to ask the rank, and counts the attempt. A host that is
// changing the directory itself does not ask.
func (r *Regain) Due(now int64, changing bool) bool {
	if r.since == 0 {
		r.since = now
	}
	if now-r.since < firstRegain<<r.tries || changing {
		return false
	}
	r.since, r.tries = now, min(r.tries+1, maxRegainDouble)
	return true
}
