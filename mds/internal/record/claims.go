package record

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Claims is a change of what a rank remembers of evicted sessions (K3). In a segment head it is all of it.
type Claims struct {
	Absent []Absence // each replaces the earlier record of its session
	Ended  []uint64  // sessions whose records are dropped
	Locks  []LockUse
	Kept   []KeptFile
	Reads  []Read // only version 0.5.0 notes them

	// A session that was fenced up to Floor may reclaim nothing. Up to LockFloor it may take only the locks
	// of listed files again. Up to ReadFloor, a rank of version 0.5.0 counts every file as read by others.
	Floor, LockFloor, ReadFloor wire.Epoch
}

// Absence is an evicted session whose client may return.
type Absence struct {
	Instance wire.Instance
	Mount    string
	Fence    wire.Epoch // others got what it had from this barrier on; 0: it may reclaim nothing
	Awaited  int64      // Unix seconds: until then its silence alone would not have ended it
	Heir     uint64     // the session that is reclaiming; 0: none

	Local    bool        // it was a session of this rank, and Applied is complete
	Applied  []Completed // requests and flushes that took effect, and that it has not acknowledged
	Inos     []InoRange  // have the numbers of its creates that did not take effect
	Locked   []wire.Ino  // sorted: the files on which it had locks
	Changing []wire.Ino  // only in version 0.5.0: the files whose reads are noted
	Unknown  bool        // Locked is incomplete
}

// InoRange is a range of inode numbers.
type InoRange struct{ Next, End wire.Ino }

// Has reports whether ino is in the range.
func (r InoRange) Has(ino wire.Ino) bool { return ino >= r.Next && ino < r.End }

// LockUse says which locks a file has got, and at which barriers.
type LockUse struct {
	Ino wire.Ino
	// These stand for the locks that found no room in Ranges. They count for the whole file, as flocks
	// and as fcntl locks.
	Shared, Exclusive wire.Epoch
	Ranges            []LockedRange `wire:"optional,5"`
}

// LockedRange is a lock that was granted at the barrier At.
type LockedRange struct {
	Flock, Exclusive bool
	Start, End       uint64 // inclusive; 0 for a flock
	At               wire.Epoch
}

// Read has the barrier at which a client last got the right to read a file.
type Read struct {
	Ino wire.Ino
	At  wire.Epoch
}

// KeptFile is a deleted file that an evicted session was writing.
type KeptFile struct {
	Ino     wire.Ino
	Session uint64
}

// Encode returns the record with its version byte.
func (c *Claims) Encode() []byte { return putRecord([]byte{claimsVersion}, c) }

const claimsVersion = 1

// DecodeClaims reads the result of Encode.
func DecodeClaims(b []byte) (*Claims, error) {
	c := &Claims{}
	if err := wire.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("mds: claims of evicted sessions: %w", err)
	}
	return c, nil
}

// Row wraps the record as the end of transaction 0, which never exists. Ranks before version 0.5.0 pass
// over that, so they can still follow and take over the journal during an upgrade.
func (c *Claims) Row() Transaction { return Transaction{State: Finished, Part: c.Encode()} }

// ClaimsAmong returns the records that Row has wrapped.
func ClaimsAmong(rows []Transaction) (list []*Claims, err error) {
	for _, row := range rows {
		if row.State != Finished || row.ID != 0 || len(row.Part) == 0 {
			continue
		}
		c, err := DecodeClaims(row.Part)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	return list, nil
}

// The upper half of an inode's change counter is the barrier at which a client last changed it. So the
// inode itself tells whether that was after a fence, on any rank and after any number of failovers.
const barrierShift = 32

// ChangedAt records a client's change.
func (v *Inode) ChangedAt(barrier wire.Epoch) {
	v.Change = max(v.Change, uint64(barrier)<<barrierShift)
}

// ChangedSince reports whether a client has changed the inode since a fence.
func (v *Inode) ChangedSince(fence wire.Epoch) bool { return v.Change>>barrierShift >= uint64(fence) }
