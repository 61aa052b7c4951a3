package env

// A rank that is overloaded or was stalled has answers of its clients that it has not read yet. So the
// deadlines of clients run on a clock that trails Now by the rank's lag. A steady lag only postpones
// an eviction by its own length, so a busy rank still gets rid of a dead client.

// MaxStallLagNs limits the lag that outlasts its cause. A longer stall costs the rank its lease, which
// excuses all clients in any case (see MutedAt).
const MaxStallLagNs = 10e9

// Advance sets the time of a step, and takes the lag that the shell has seen. An earlier lag fades at
// half the speed of time, which lets the rank read what has piled up during a stall.
func (e *Env) Advance(now, lagNs int64) {
	now = max(e.Now, now)
	e.lagNs = max(0, lagNs, min(e.lagNs, MaxStallLagNs)-(now-e.Now)/2)
	e.Now = now
}

// LagNs returns how much later than usual the deadlines of clients end.
func (e *Env) LagNs() int64 { return e.lagNs }

// ReadUpTo returns the time before which all messages of clients have been handled.
func (e *Env) ReadUpTo() int64 { return e.Now - e.lagNs }
