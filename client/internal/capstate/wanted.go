package capstate

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
)

// Caps that a host wants and does not use keep other hosts from buffering. So on a contended file,
// readers and appenders stop wanting them long before caps_wanted_delay.
const (
	// ReaderLinger is how long a reader wants Fr after its last read, while another host writes.
	ReaderLinger = 25 * time.Millisecond
	// shortTurn is the most appends of a turn that ends as soon as they are stored.
	shortTurn = 4
)

// Situation is what else decides the wanted caps.
type Situation struct {
	Now, Delay int64 // Delay is caps_wanted_delay
	Unflushed  bool  // data is buffered, or the time of a write-back is unreported
	Mapped     bool  // a mapping may have dirty pages
	Inline     bool
}

// Wanted returns what the open files need. A file without I/O for Delay wants nothing, so that a
// forgotten descriptor keeps nobody from caching and buffering.
func (u *Use) Wanted(c *Cap, s Situation) (w caps.Bits) {
	reading, writing := u.reads+u.parkedReads > 0, s.Unflushed || u.writes+u.parkedWrites > 0
	if reading || u.opens.Read > 0 && s.Now-u.lastRead < s.Delay {
		w |= WantRead
	}
	if writing || u.opens.Write > 0 && s.Now-u.lastWrite < s.Delay {
		w |= WantWrite
		if u.opens.Lazy > 0 {
			w |= caps.FileLazy
		}
		if u.opens.Append > 0 && (u.parkedWrites > 0 || u.appending || s.Now-u.lastWrite < int64(time.Second)) {
			w |= caps.FileExcl
		}
		if u.Stride.WantsTurns() {
			w = w&^caps.FileShared | caps.FileBuffer
		}
	}
	if s.Mapped && c.pending.Has(caps.FileBuffer) {
		w |= WantWrite // giving it up would drop the pages
	}
	hasFr := c.pending.Has(caps.FileRd)
	if u.FollowsWriter(c) && !reading && (!hasFr || s.Now-u.lastRead >= int64(ReaderLinger)) {
		w &^= caps.FileRd
	}
	if u.opens.Append > 0 && c.pending&WriteBits == 0 && !u.appending && !writing {
		w &^= WriteBits
		if !reading && !hasFr {
			w &^= caps.FileRd
		}
	}
	if s.Inline && u.parkedWrites == 0 {
		w &^= WriteBits // they would make the rank move the data
	}
	return w
}

// FollowsWriter reports whether this host only reads a file that it may not cache.
func (u *Use) FollowsWriter(c *Cap) bool {
	return u.opens.Write == 0 && c.id != 0 && !c.pending.Has(caps.FileCache)
}

// Turn is how this host has shared a file with other hosts.
type Turn struct {
	short   bool   // this turn of appends is expected to be short
	watched bool   // a timer looks whether the reader has paused
	end     uint64 // of the last append
	appends uint8  // since another host's append, up to shortTurn+1
}

// Appended counts a buffered append, and reports whether hosts alternate.
func (t *Turn) Appended(r extent.Range) bool {
	if t.end != 0 && r.Off > t.end { // another host has appended
		t.short, t.appends = t.appends <= shortTurn, 0
	}
	t.end, t.appends = r.End, min(t.appends, shortTurn)+1
	t.short = t.short && t.appends <= shortTurn
	return t.short
}

// Short reports whether this turn of appends is to end as soon as they are stored.
func (t *Turn) Short() bool { return t.short }

// End follows when the host has given up its caps unasked.
func (t *Turn) End() { t.short = false }

// BeginWatch reports whether a timer is to look if this host has paused reading beside another host's
// writer. There is one such timer at a time, and it calls EndWatch.
func (u *Use) BeginWatch(c *Cap) bool {
	if u.Turn.watched || !u.FollowsWriter(c) || !c.pending.Has(caps.FileRd) {
		return false
	}
	u.Turn.watched = true
	return true
}

// EndWatch follows when that timer has fired.
func (u *Use) EndWatch() { u.Turn.watched = false }
