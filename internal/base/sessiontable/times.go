package sessiontable

import "math"

// Times are the timeouts of a rank's sessions, in nanoseconds.
type Times struct {
	Validity int64 // V: how long a renewal lasts
	Revoke   int64 // R: the deadline of a revoke
	Grace    int64 // G: how long a replaced rank may go on acknowledging renewals
}

// Kernel is K: how long a client's kernel may cache without asking the client.
func (t Times) Kernel() int64 { return t.Validity / 3 }

// RenewEvery is the time between two renewals of a client.
func (t Times) RenewEvery() int64 { return t.Validity / 3 }

// Silence is the time after its last renewal by which a client and its kernel have forgotten all.
func (t Times) Silence() int64 { return WithDrift(t.Validity + t.Kernel()) }

// Autoclose is how long a session outlives its last renewal.
func (t Times) Autoclose() int64 { return 20 * t.Validity }

// WithDrift allows for clocks whose rates differ by 1 %.
func WithDrift(d int64) int64 { return d + d/100 }

// WasAway reports whether a client has missed a renewal, given the time since its last message.
func (t Times) WasAway(gap int64) bool { return gap > t.RenewEvery()*3/2 }

// SharesOutage reports whether the silence of a session may have the same cause as that of a client
// which was last heard at leftAt. If it had lasted V + K by then, it has not.
func (t Times) SharesOutage(renewed, leftAt int64) bool { return renewed+t.Silence() > leftAt }

// Clocks are the moments from which the timers of a session count.
type Clocks struct {
	Renewed int64 // its last renewal; after a failover, the start of the reconnect window
	Excused int64 // when its silence last had another explanation than its death
	TermEnd int64 // until then its client may grant delegated file locks
}

// Deadline returns when a timer of a session fires.
func (t Times) Deadline(timer RankEvent, r Rank, c Clocks) int64 {
	switch timer {
	case OnValidity:
		return c.Renewed + WithDrift(t.Validity)
	case OnSilence:
		if r.Caches == CachesAnything { // the previous holder of the rank may have renewed it later
			return c.Renewed + t.Silence() + WithDrift(t.Grace)
		}
		return c.Renewed + t.Silence()
	case OnGrace: // it was alive for up to one interval after its renewal
		return max(c.Renewed+t.RenewEvery(), c.Excused) + t.Revoke
	case OnAutoclose:
		return c.Renewed + t.Autoclose()
	case OnTerm:
		return c.TermEnd
	default:
		return Never
	}
}

// Never is the deadline of a session without a timer.
const Never = math.MaxInt64

// Due returns the event that a session's clocks cause now. If there is none, it returns when to ask again.
func (t *RankTable) Due(r Rank, times Times, c Clocks, now int64) (e RankEvent, next int64) {
	if t.Moves(r, OnExcuse) && times.Deadline(OnGrace, r, c) > now {
		return OnExcuse, now
	}
	next = Never
	for timer := OnValidity; timer <= OnTerm; timer++ {
		if !t.Moves(r, timer) {
			continue
		}
		deadline := times.Deadline(timer, r, c)
		if deadline <= now {
			return timer, now
		}
		next = min(next, deadline)
	}
	return NoEvent, next
}
