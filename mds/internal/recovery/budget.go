package recovery

// The work of a successor without a warm cache, in nanoseconds, with that of clients and OSDs
// (docs/internals/recovery.md). They are constants because a core has no clock.
const (
	journalByteNs = 40     // to read and apply
	capNs         = 10_000 // to declare it, read its inode and install it
	strayNs       = 7000   // to read
)

// Budget is the time that a recovery may take, in nanoseconds. The journal gets two fifths of it, and
// the caps that clients will declare get the rest.
type Budget int64

// JournalBytes is the longest journal within the budget.
func (b Budget) JournalBytes() uint64 { return uint64(b / 5 * 2 / journalByteNs) }

// Caps is the highest number of caps within the budget.
func (b Budget) Caps() int { return int(b / 5 * 3 / capNs) }

// Estimate returns the nanoseconds that a recovery from this state would take.
func Estimate(journalBytes uint64, caps, strays int) int64 {
	return int64(journalBytes)*journalByteNs + int64(caps)*capNs + int64(strays)*strayNs
}
