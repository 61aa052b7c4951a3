// Package inonum allocates inode numbers (Table) and finds inodes by number (Index). See 4.15.
package inonum

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

const (
	rangeBits = 40
	chunk     = 8192 // numbers that one journal entry reserves
)

// Journal records that numbers below end may be in use, and calls durable when that is so.
type Journal func(end wire.Ino, durable func()) journal.Pos

// Table allocates numbers. A number's reservation is durable, not merely stamped, before its use.
//
//	burned ≤ next ≤ durable ≤ reserved ≤ limit
type Table struct {
	log                                    Journal
	burned, next, durable, reserved, limit wire.Ino
	reservedAt                             journal.Pos
	leapt                                  bool
}

// Replay takes the bounds that a journal entry states; 0 for those that it does not.
func (t *Table) Replay(reserved, limit wire.Ino) {
	t.reserved, t.limit = max(t.reserved, reserved), cmp.Or(t.limit, limit)
}

// Start ends the replay and burns all numbers reserved so far. A new rank uses its first range.
func (t *Table) Start(log Journal, ranges []uint64) {
	if t.limit == 0 {
		t.reserved = wire.FirstFreeIno
		if len(ranges) > 0 {
			t.reserved = wire.Ino(ranges[0] << rangeBits)
		}
		t.limit = t.reserved + 1<<rangeBits
	}
	t.log, t.burned, t.next, t.durable = log, t.reserved, t.reserved, t.reserved
}

// MayLeap reports whether the table has started, and has not leapt since.
func (t *Table) MayLeap() bool { return t.log != nil && !t.leapt }

// Leap passes over the numbers that another history of the rank may have used. A file with such a number
// would overwrite the objects of that history's file. The leap is 1/256 to 1/128 of the rest of the range,
// which is billions of numbers. It varies with salt, because the other history may have leapt too.
func (t *Table) Leap(salt uint64) {
	const golden = 0x9e3779b97f4a7c15
	least := (t.limit - t.reserved) / 256
	t.reserved += least + wire.Ino(salt*golden>>16)%(least+1)
	t.next, t.durable, t.leapt = t.reserved, t.reserved, true
}

// Reserved returns the number below which any may be in use.
func (t *Table) Reserved() wire.Ino { return t.reserved }

// Limit returns the end of the rank's range.
func (t *Table) Limit() wire.Ino { return t.limit }

// Next returns the number that Take will return.
func (t *Table) Next() wire.Ino { return t.next }

// Burned reports whether ino will never be allocated, so that a replayed create may have it back.
func (t *Table) Burned(ino wire.Ino) bool { return ino >= wire.FirstFreeIno && ino < t.burned }

// BurnedRange returns the numbers of the rank's own range that are burned.
func (t *Table) BurnedRange() (first, end wire.Ino) {
	return max(t.limit, 1<<rangeBits) - 1<<rangeBits, t.burned
}

// Available counts the numbers that may be taken.
func (t *Table) Available() int { return int(t.durable - t.next) }

// Exhausted reports whether the range is used up.
func (t *Table) Exhausted() bool { return t.next >= t.limit }

// Take allocates a number. One must be available.
func (t *Table) Take() wire.Ino { return t.TakeRange(1) }

// TakeRange allocates n consecutive numbers and returns the first.
func (t *Table) TakeRange(n int) wire.Ino {
	must.Holdf(n <= t.Available(), "no inode number is reserved")
	t.next += wire.Ino(n)
	return t.next - wire.Ino(n)
}

// Refill reserves more numbers if few are left. It returns the position of the last reservation.
func (t *Table) Refill() journal.Pos {
	if t.reserved == t.durable && t.Available() <= chunk/2 && t.reserved < t.limit {
		end := min(t.reserved+chunk, t.limit)
		t.reserved = end
		t.reservedAt = t.log(end, func() { t.durable = max(t.durable, end) })
	}
	return t.reservedAt
}
