package loss

import (
	"cmp"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ErrLost is the cause of a loss that an eviction or a crash has brought about.
var ErrLost = errors.New("client: the session was lost, with what it had not yet made durable")

// Entry describes a new loss.
type Entry struct {
	What  string // see Loss; empty: the loss is not listed, and only serves for a stop
	Ino   wire.Ino
	Path  string
	Bytes uint64
	Owner uint32
	Cause error
	By    []author.Author // empty: not known, and the owner stands in

	FailsFsync [3]wire.Ino // of these inodes; each may be 0
	FailsSyncs bool
	Guards     bool // see Ledger.Guarded
}

// Number names a loss in its ledger.
type Number uint64

// A record is a loss of one author.
type record struct {
	*mountstate.Loss
	path  string // the saved path may be cut short
	cause error

	// A successor tells these users again.
	toldUsers, acceptingUsers []uint32

	toldByFile, toldByDirectory bool // an fsync of one has failed in the author's session; see Ledger.Displaced
	outlivesContents            bool // its file has been emptied since

	sessionsAtEnd sessions // that were running when the author's session had ended
	toldSessions  map[uint32]bool
}

func (r *record) what() string          { return mountstate.Text(r.What[:]) }
func (r *record) author() author.Author { return author.Author(r.By) }

// Ledger has the losses of one client. It is ready for use once Log and Wall are set.
type Ledger struct {
	Log  zerolog.Logger
	Wall func() wire.Time

	anyUnreported atomic.Bool
	anyStop       atomic.Bool

	mu        lock.Leaf
	mirror    *mountstate.Table[mountstate.Loss]
	records   []*record // by number
	last      uint64    // the highest number so far
	announced uint64    // by earlier processes, up to this number
	omitted   uint64    // listed losses that have no record any more
	failures  uint64    // counts the losses of this process that fail syncs

	// These follow from the records.
	unreported map[wire.Ino][]*record
	merged     []*record
	namesakes  namesakes
	stops      *stops // nil: to be collected again
}

// Add records a loss. Further lost data of the same file adds to the last record, if nobody has heard of that.
func (l *Ledger) Add(e Entry) Number {
	if len(e.By) == 0 {
		e.By = []author.Author{{UID: e.Owner}}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.FailsSyncs {
		l.failures++
	}
	if latest := l.recordsOf(Number(l.last)); continues(e, latest) {
		latest[0].Bytes += e.Bytes
		latest[0].UnixNs = time.Now().UnixNano()
		return Number(l.last)
	}
	if len(l.records) >= maxRecords {
		l.compact()
	}
	l.last++
	saved := mountstate.Loss{Number: l.last, Ino: e.Ino, Bytes: e.Bytes, UnixNs: time.Now().UnixNano(), Owner: e.Owner,
		Unreported: e.FailsFsync, FailsSyncs: e.FailsSyncs, Guards: e.Guards}
	if errno, isErrno := errors.AsType[syscall.Errno](e.Cause); isErrno {
		saved.Errno = uint32(errno)
	}
	mountstate.SetText(saved.What[:], e.What)
	mountstate.SetText(saved.Cause[:], e.Cause.Error())
	mountstate.SetText(saved.Path[:], e.Path)
	for _, by := range e.By {
		saved.By = mountstate.Program(by)
		saved.OfHost = by.Thread != 0
		l.index(l.store(saved, e.Path, e.Cause))
	}
	return Number(l.last)
}

func continues(e Entry, records []*record) bool {
	for _, by := range e.By {
		if !slices.ContainsFunc(records, func(r *record) bool {
			untouched := r.FailsSyncs && !r.ToldUser && !r.ToldAdmin && r.Unreported == e.FailsFsync && r.Guards == e.Guards
			sameLoss := e.What == Data && r.what() == Data && r.Ino == e.Ino && r.cause.Error() == e.Cause.Error()
			return untouched && sameLoss && r.author() == by
		}) {
			return false
		}
	}
	return true
}

// store appends a record, which lies in the mount's state if there is one.
func (l *Ledger) store(saved mountstate.Loss, path string, cause error) *record {
	r := &record{Loss: l.mirror.Add(saved), path: path, cause: cause}
	if r.Loss == nil {
		r.Loss = new(saved)
	}
	l.records = append(l.records, r)
	return r
}

// index adds a record to what follows from the records.
func (l *Ledger) index(r *record) {
	if l.unreported == nil {
		l.unreported = map[wire.Ino][]*record{}
	}
	for _, ino := range r.Unreported {
		if ino != 0 {
			l.unreported[ino] = append(l.unreported[ino], r)
		}
	}
	if r.Merged && r.FailsSyncs {
		l.merged = append(l.merged, r)
	}
	l.namesakes.index(r)
	l.noteUnreported()
	if r.Stops {
		l.stopsChanged()
	}
}

// reindex follows a change of many records.
func (l *Ledger) reindex() {
	l.unreported = nil
	l.merged = nil
	l.namesakes.latestOfSession = nil
	for _, r := range l.records {
		l.index(r)
	}
	l.noteUnreported()
	l.stops = nil
	l.currentStops()
}

// find returns the place of the first record with a number, or of the next.
func (l *Ledger) find(number uint64) (i int, found bool) {
	return slices.BinarySearchFunc(l.records, number, func(r *record, n uint64) int { return cmp.Compare(r.Number, n) })
}

// recordsOf returns those of one loss. It is empty if a full ledger has merged them.
func (l *Ledger) recordsOf(n Number) []*record {
	from, _ := l.find(uint64(n))
	to, _ := l.find(uint64(n) + 1)
	return l.records[from:to]
}

// losses yields the records of each loss, oldest first.
func (l *Ledger) losses() iter.Seq[[]*record] {
	return func(yield func([]*record) bool) {
		for rest := l.records; len(rest) > 0; {
			authors := l.recordsOf(Number(rest[0].Number))
			if !yield(authors) {
				return
			}
			rest = rest[len(authors):]
		}
	}
}

// Rename gives a loss a better path.
func (l *Ledger) Rename(n Number, path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.recordsOf(n) {
		r.path = path
		mountstate.SetText(r.Path[:], path)
	}
}

// Failures counts the losses of this process that have made a sync fail.
func (l *Ledger) Failures() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures
}

// Any reports whether anything was lost.
func (l *Ledger) Any() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.records) > 0
}
