package kernelstate

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel may ignore the size in a reply (S1). So the client keeps an upper bound of the kernel's
// size, and lowers it only when the kernel has surely adopted a smaller one.

// sizeDoubts says how the kernel's size of a file may be wrong, besides the upper bound.
type sizeDoubts struct {
	short     bool   // the file has grown
	unknown   bool   // after a takeover or a short READ, or beside a truncation
	outage    bool   // the file may have shrunk while a READ waited through a crash or an outage
	stuckAt   uint64 // the upper bound when it could not be lowered
	adoptions uint32
	// The thread that may still be applying the reply to its truncation, and since when.
	truncater   uint32
	truncatedAt int64

	refused []extent.Range // by RefusesShortRead
}

// maxRefused limits those ranges.
const maxRefused = 256

// ShownSize is the size in the last reply.
func (k *State[Dir]) ShownSize() uint64 { return k.shownSize }

// ShownMtime is the mtime in the last reply.
func (k *State[Dir]) ShownMtime() wire.Time { return k.shownMtime }

// Show records a reply with attributes, which the kernel may or may not adopt.
func (k *State[Dir]) Show(size uint64, mtime wire.Time) {
	k.shownSize, k.shownMtime = size, mtime
	k.MayHaveSize(size)
}

// MaxSize is the largest size that the kernel may have.
func (k *State[Dir]) MaxSize() uint64 { return k.maxSize }

// MayHaveSize raises that bound to a size that the kernel may have learned.
func (k *State[Dir]) MayHaveSize(size uint64) { k.maxSize = max(k.maxSize, size) }

// Behind reports whether size or mtime have changed since the kernel surely knew them.
func (k *State[Dir]) Behind() bool { return k.behind }

// FallBehind records a change of size or mtime that the kernel has not made itself.
func (k *State[Dir]) FallBehind() { k.behind = true }

// Grew records that such a change has made the file longer.
func (k *State[Dir]) Grew() { k.size.short = true }

// TooShort reports whether the kernel may have a smaller size than the file's, and no larger one.
func (k *State[Dir]) TooShort(size uint64) bool { return k.size.short && k.maxSize <= size }

// TooLong reports whether the kernel may have a larger size than the file's, and an attempt to lower
// it could succeed.
func (k *State[Dir]) TooLong(size uint64) bool {
	return k.size.unknown || k.maxSize > size && k.maxSize != k.size.stuckAt
}

// Resized records that the kernel applies the reply to its own change, whatever came between.
func (k *State[Dir]) Resized(size uint64) {
	k.size = sizeDoubts{}
	k.behind = false
	k.maxSize = size
}

// TruncatedBy records the thread that is about to get the reply to a truncation.
func (k *State[Dir]) TruncatedBy(thread uint32, now int64) {
	k.size.truncater, k.size.truncatedAt = thread, now
}

// StatBy records a stat. Until a truncating thread has applied its reply, the kernel shows other threads
// the size from before (S4). That is taken to last for window at most.
func (k *State[Dir]) StatBy(thread uint32, now func() int64, window int64) {
	s := &k.size
	if s.truncater == 0 {
		return
	}
	s.unknown = s.unknown || s.truncater != thread && now()-s.truncatedAt < window
	s.truncater = 0
}

// Shrink is an attempt to make the kernel adopt a smaller size.
type Shrink struct {
	from      uint64
	adoptions uint32
}

// BeginShrink precedes an attempt.
func (k *State[Dir]) BeginShrink() Shrink { return Shrink{k.maxSize, k.size.adoptions} }

// EndShrink follows it. If the kernel has adopted nothing, it is not repeated for the same upper bound.
func (k *State[Dir]) EndShrink(s Shrink) {
	if k.size.adoptions == s.adoptions {
		k.size.unknown = false
		k.size.stuckAt = s.from
	}
}

// Adopted takes the size that the kernel was seen to have, and the file's present size.
func (k *State[Dir]) Adopted(seen, size uint64) {
	if seen == size { // otherwise the kernel may have been given another size since
		k.maxSize = seen
	}
	k.maxSize = max(k.maxSize, seen, size)
	k.size = sizeDoubts{short: seen < size, adoptions: k.size.adoptions + 1}
}

// AfterOutage records that the kernel's READs may be older than the notifications that follow a lapse, an
// eviction or a takeover.
func (k *State[Dir]) AfterOutage() {
	k.size.outage = true
	k.size.refused = nil
}

// RefusesShortRead reports whether a READ must fail that has found the file's end. If the READ is older than a
// notification, the kernel ignores that end (S3), and shows zeros up to its old size. After a failure it asks for
// each page again. Such a READ is newer than the failure, and so may be answered. But the replies to other programs
// can overtake that answer too. So in a shared file, a READ that finds nothing fails until the kernel has the new size.
// read(2) then returns the bytes before that page.
func (k *State[Dir]) RefusesShortRead(r extent.Range, end uint64, shared bool) bool {
	s := &k.size
	if s.outage && shared && end == r.Off && k.TooLong(end) {
		return true
	}
	if !s.outage || end >= k.maxSize || slices.ContainsFunc(s.refused, r.Overlaps) {
		return false
	}
	s.refused = append(s.refused[max(len(s.refused)+1-maxRefused, 0):], r)
	return true
}

// ReadEndedAt records a READ of a thread that got less than it asked for. The kernel takes that for the
// end of the file, but may also ignore it (S3).
func (k *State[Dir]) ReadEndedAt(end uint64, thread uint32) {
	if end < k.maxSize {
		k.Reads.addShort(thread)
		k.size.unknown = true
	}
	k.maxSize = end
}

// SyncsBegun counts the syncs: notifications that drop the pages and set the size (S2).
func (k *State[Dir]) SyncsBegun() uint64 { return k.syncsBegun }

// SyncsEnded counts those that have returned.
func (k *State[Dir]) SyncsEnded() uint64 { return k.syncsEnded }

// Syncing reports whether one is in progress. There is at most one.
func (k *State[Dir]) Syncing() bool { return k.syncsBegun > k.syncsEnded }

// SyncOver returns a channel that the next EndSync closes.
func (k *State[Dir]) SyncOver() <-chan struct{} { return k.syncOver.Next() }

// BeginSync precedes the notifications, so that changes and fills during them count as newer.
func (k *State[Dir]) BeginSync(size uint64) {
	k.syncsBegun++
	k.behind = false
	k.size.short = false
	k.pages, k.oldPages = false, false
	k.MayHaveSize(size)
}

// EndSync follows them, with the same size.
func (k *State[Dir]) EndSync(size uint64) {
	k.MayHaveSize(size) // a truncation may have come between
	k.syncsEnded++
	k.syncOver.Wake()
}
