// Package dirtystate tracks the size and times of one file from a local change until the rank has them
// durably. It is a pure core: package capability sends the flushes.
//
//	clean ── Mark ──▶ dirty ── FlushAll ──▶ in flight ── FlushDurable ──▶ clean
package dirtystate

import "github.com/capstan-fs/capstan/wire"

// Attrs says which attributes the rank does not have durably. The inode's lock guards it.
type Attrs struct {
	unsent bool
	mask   wire.SetMask
	since  int64

	flushes   int
	resent    bool
	unplaced  bool // the new holder of the rank has not yet confirmed that it has the file
	awaitsCap bool // a rank would refuse a flush
	dataAhead bool

	late    wire.Time // pages were written back then without Fw, and mtime has yet to show it
	lateSeq uint32    // the inode's TimeSeq then
}

// Unsent reports whether some changes have not been sent to the rank.
func (d *Attrs) Unsent() bool { return d.unsent }

// Flushable reports whether there are unsent changes that a rank would accept now.
func (d *Attrs) Flushable() bool { return d.unsent && !d.awaitsCap }

// Mask names the attributes that the next flush sets.
func (d *Attrs) Mask() wire.SetMask { return d.mask }

// HasSize reports whether the size is among them.
func (d *Attrs) HasSize() bool { return d.mask&wire.SetSize != 0 }

// Since is when the oldest unsent change was made, or when a part was last flushed.
func (d *Attrs) Since() int64 { return d.since }

// Flushes counts those that are sent and not durable.
func (d *Attrs) Flushes() int { return d.flushes }

// Resent reports whether some of those went to a new holder of the rank.
func (d *Attrs) Resent() bool { return d.resent }

// DataAhead reports whether the OSDs may have data beyond the size that was flushed.
func (d *Attrs) DataAhead() bool { return d.dataAhead }

// Mark records a local change of mtime, ctime and the attributes in also. It reports whether that is
// the first unsent one, and reads the clock only then.
func (d *Attrs) Mark(also wire.SetMask, now func() int64) (first bool) {
	d.mask |= also | wire.SetMtime | wire.SetCtime
	if d.unsent {
		return false
	}
	d.unsent = true
	d.since = now()
	return true
}

// DataLaunched records that buffered data has left for the OSDs ahead of its size.
func (d *Attrs) DataLaunched() { d.dataAhead = true }

// FlushAll records a flush that carries every change.
func (d *Attrs) FlushAll() {
	d.flushes++
	d.unsent = false
	d.mask = 0
	d.dataAhead = false
}

// FlushStored records a flush that carries only the size of the stored data. The size stays dirty, and
// its age starts again.
func (d *Attrs) FlushStored(now int64) {
	d.flushes++
	d.mask = wire.SetSize
	d.since = now
}

// FlushDurable ends a flush. It accepts one that an eviction has already forgotten.
func (d *Attrs) FlushDurable() {
	d.flushes = max(0, d.flushes-1)
	d.resent = d.resent && d.flushes > 0
}

// FlushReplayed records that a flush went to a new holder of the rank, which may not find the file.
func (d *Attrs) FlushReplayed() {
	d.resent = true
	d.unplaced = true
}

// Placed ends that doubt: the rank has granted caps, or all flushes are durable.
func (d *Attrs) Placed() { d.unplaced = false }

// TakeUnplaced reports once, at the end of the cap, that replayed flushes have found no file either.
func (d *Attrs) TakeUnplaced() bool {
	unplaced := d.unplaced
	d.unplaced = false
	return unplaced
}

// AwaitCap delays flushes until GotFw or Abandon, because a rank refuses one without a cap.
func (d *Attrs) AwaitCap() { d.awaitsCap = true }

// GotFw makes the changes flushable again.
func (d *Attrs) GotFw() { d.awaitsCap = false }

// Discard forgets the changes that were not sent. Flushes in flight still count.
func (d *Attrs) Discard() {
	d.unsent = false
	d.mask = 0
	d.late = wire.Time{}
}

// Abandon discards the changes for which the rank has refused a new cap.
func (d *Attrs) Abandon() {
	d.Discard()
	d.awaitsCap = false
}

// Evicted forgets the flushes too, since they have ended with the session.
func (d *Attrs) Evicted() { *d = Attrs{} }

// WroteLate records the time of pages that were written back without Fw, and the inode's TimeSeq.
func (d *Attrs) WroteLate(at wire.Time, timeSeq uint32) { d.late, d.lateSeq = at, timeSeq }

// HasLate reports whether such a time waits for Fw.
func (d *Attrs) HasLate() bool { return d.late != wire.Time{} }

// TakeLate returns what WroteLate has recorded, and ends the wait.
func (d *Attrs) TakeLate() (at wire.Time, timeSeq uint32) {
	at = d.late
	d.late = wire.Time{}
	return at, d.lateSeq
}
