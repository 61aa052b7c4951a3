// Package damage records the object operations of a rank that have failed, and repeats them
// (docs/internals/damage.md).
//
// To background work, such an operation looks like one that a slow OSD has not answered yet. So no
// component has to guess at what it could not read, and all go on once the object is repaired. Only
// those who must not wait ask the ledger: requests fail with EIO, and recovery leaves the inode out.
//
// The ledger is not stored. The next holder of the rank finds the same damage when it needs the object.
package damage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Part says which operation has failed.
type Part uint8

// The parts.
const (
	Header  Part = iota + 1 // the read of a dirfrag's header
	Listing                 // the read of all its entries
	Entry                   // the read of the entry Key.Name
	Flush                   // its write
	Data                    // a change of a file's data by the rank, such as a truncation
	Index                   // the read of an inode's index entry
	Object                  // any other operation on the object Key.Name
)

// Key names a failed operation. Ino is 0 for an object that belongs to no inode.
type Key struct {
	Ino  wire.Ino
	Part Part
	Name string
}

// Record describes it.
type Record struct {
	Key
	Err error
}

const (
	// RoundNs is the time between two rounds of retries and of checks for stuck waits.
	RoundNs = 1e9
	// GraceNs is long enough for three retries.
	GraceNs = 8 * RoundNs
	// maxPause is the most rounds between two attempts.
	maxPause = 10
	// maxEntries limits the failed entries of one dirfrag. Beyond it, all its unread entries count as failed.
	maxEntries = 64
)

type failure struct {
	Record
	retries     []func()
	pause, left int // rounds
}

// wait is one that ends if it is stuck.
type wait struct {
	stuck func() bool
	end   func()
}

// Ledger is that of one rank. The zero value is empty. Each failure stands for an operation that its
// component has under way, so their limits apply.
type Ledger struct {
	failures map[Key]*failure
	entries  map[wire.Ino]int // the failures of Part Entry
	waits    map[uint64]wait
	lastWait uint64
	news     bool
	graceEnd int64 // 0 until Grace is called, and again once nothing fails
}

// Note records a failure, and reports whether it is new. A later round calls retry, which must lead to
// another Note or to Clear.
func (l *Ledger) Note(r Record, retry func()) (isNew bool) {
	if l.failures == nil {
		l.failures, l.entries = map[Key]*failure{}, map[wire.Ino]int{}
	}
	f := l.failures[r.Key]
	if isNew = f == nil; isNew {
		f = &failure{}
		l.failures[r.Key] = f
		l.news = true
		if r.Part == Entry {
			l.entries[r.Ino]++
		}
	}
	f.Record, f.retries = r, append(f.retries, retry)
	f.pause = min(max(2*f.pause, 1), maxPause)
	f.left = f.pause
	return isNew
}

// Clear follows a success. The record stays while another operation with this key waits for a retry.
func (l *Ledger) Clear(key Key) {
	if f := l.failures[key]; f == nil || len(f.retries) > 0 {
		return
	}
	delete(l.failures, key)
	if l.Empty() {
		l.graceEnd = 0
	}
	if key.Part != Entry {
		return
	}
	l.entries[key.Ino]--
	if l.entries[key.Ino] == 0 {
		delete(l.entries, key.Ino)
	}
}

// Empty reports whether nothing has failed.
func (l *Ledger) Empty() bool { return len(l.failures) == 0 }

// Grace reports whether it is still worth waiting for retries. The first call starts one period for all
// callers, so that lasting damage delays a recovery only once, however many requests it affects.
func (l *Ledger) Grace(now int64) bool {
	l.graceEnd = cmp.Or(l.graceEnd, now+GraceNs)
	return now < l.graceEnd
}

// Has reports whether a part of an inode, other than an Entry, has failed.
func (l *Ledger) Has(ino wire.Ino, part Part) bool {
	return l.failures[Key{Ino: ino, Part: part}] != nil
}

// FailsOn reports whether a read of a name in a dirfrag would have to wait for a repair.
func (l *Ledger) FailsOn(dir wire.Ino, name string) bool {
	return l.Has(dir, Header) || l.entries[dir] >= maxEntries || l.failures[Key{dir, Entry, name}] != nil
}

// FailsToList reports the same of a read of all its entries.
func (l *Ledger) FailsToList(dir wire.Ino) bool {
	return l.Has(dir, Header) || l.Has(dir, Listing)
}

// Records lists the failures in order.
func (l *Ledger) Records() (list []Record) {
	for _, f := range l.sorted() {
		list = append(list, f.Record)
	}
	return list
}

func (l *Ledger) sorted() []*failure {
	return slices.SortedFunc(maps.Values(l.failures), func(a, b *failure) int {
		return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Name, b.Name))
	})
}

// OrWhen returns a callback for a read that must not wait for a repair. fn runs once: when the callback
// is called, or when EndStuckWaits finds stuck to be true.
func (l *Ledger) OrWhen(stuck func() bool, fn func()) func() {
	if l.waits == nil {
		l.waits = map[uint64]wait{}
	}
	l.lastWait++
	id := l.lastWait
	end := func() {
		if _, open := l.waits[id]; open {
			delete(l.waits, id)
			fn()
		}
	}
	l.waits[id] = wait{stuck, end}
	return end
}

// EndStuckWaits runs the callbacks of OrWhen that wait for damage.
func (l *Ledger) EndStuckWaits() {
	for _, id := range slices.Sorted(maps.Keys(l.waits)) {
		if w, open := l.waits[id]; open && w.stuck() {
			w.end()
		}
	}
}

// TakeNews reports whether there has been a new failure since the last call.
func (l *Ledger) TakeNews() bool {
	news := l.news
	l.news = false
	return news
}

// Round repeats the operations whose pause has ended.
func (l *Ledger) Round() {
	for _, f := range l.sorted() {
		f.left--
		if f.left <= 0 {
			f.retry()
		}
	}
}

// RetryAll repeats all operations at once, as after a repair.
func (l *Ledger) RetryAll() {
	for _, f := range l.sorted() {
		f.pause = 0
		f.retry()
	}
}

func (f *failure) retry() {
	retries := f.retries
	f.retries = nil
	for _, retry := range retries {
		retry()
	}
}
