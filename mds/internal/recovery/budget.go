package recovery

// The work of a successor without a warm cache, in nanoseconds. BenchmarkFailover in package mds
// measures these. They are constants because a core has no clock.
const (
	journalByteNs = 16   // to read and apply
	capNs         = 4000 // to read its inode and install it
	strayNs       = 3000 // to read
)

// Budget is the time that a recovery may take, in nanoseconds. The journal gets a quarter of it, and
// the caps that clients will declare get the rest.
type Budget int64

// JournalBytes is the longest journal within the budget.
func (b Budget) JournalBytes() uint64 { return uint64(b / 4 / journalByteNs) }

// Caps is the highest number of caps within the budget.
func (b Budget) Caps() int { return int(b / 4 * 3 / capNs) }

// Estimate returns the nanoseconds that a recovery from this state would take.
func Estimate(journalBytes uint64, caps, strays int) int64 {
	return int64(journalBytes)*journalByteNs + int64(caps)*capNs + int64(strays)*strayNs
}
