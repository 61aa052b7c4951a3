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

// Opens counts open files by what they need.
type Opens struct{ Read, Write, ReadWrite, Append, Lazy int }

// Any reports whether the file is open for I/O.
func (o Opens) Any() bool { return o != Opens{} }

// Use is what the client does with a file.
type Use struct {
	Opens                     Opens
	Reads, Writes             int  // in progress under Fr and Fw
	ParkedReads, ParkedWrites int  // waiting for caps; they may own pages
	Appending                 bool // an append has its turn
	LastRead, LastWrite       int64

	Turn      Turn
	Stride    Stride
	Footprint *Footprint // while the client writes beside other hosts
}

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
	reading, writing := u.Reads+u.ParkedReads > 0, s.Unflushed || u.Writes+u.ParkedWrites > 0
	if reading || u.Opens.Read > 0 && s.Now-u.LastRead < s.Delay {
		w |= WantRead
	}
	if writing || u.Opens.Write > 0 && s.Now-u.LastWrite < s.Delay {
		if w |= WantWrite; u.Opens.Lazy > 0 {
			w |= caps.FileLazy
		}
		if u.Opens.Append > 0 && (u.ParkedWrites > 0 || u.Appending || s.Now-u.LastWrite < int64(time.Second)) {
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
	if u.FollowsWriter(c) && !reading && (!hasFr || s.Now-u.LastRead >= int64(ReaderLinger)) {
		w &^= caps.FileRd
	}
	if u.Opens.Append > 0 && c.pending&WriteBits == 0 && !u.Appending && !writing {
		if w &^= WriteBits; !reading && !hasFr {
			w &^= caps.FileRd
		}
	}
	if s.Inline && u.ParkedWrites == 0 {
		w &^= WriteBits // they would make the rank move the data
	}
	return w
}

// FollowsWriter reports whether this host only reads a file that it may not cache.
func (u *Use) FollowsWriter(c *Cap) bool {
	return u.Opens.Write == 0 && c.id != 0 && !c.pending.Has(caps.FileCache)
}

// Turn is how this host has shared a file with other hosts.
type Turn struct {
	Short   bool   // this turn of appends is expected to be short
	Watched bool   // a timer looks whether the reader has paused
	end     uint64 // of the last append
	appends uint8  // since another host's append, up to shortTurn+1
}

// Appended counts a buffered append, and reports whether hosts alternate.
func (t *Turn) Appended(r extent.Range) bool {
	if t.end != 0 && r.Off > t.end { // another host has appended
		t.Short, t.appends = t.appends <= shortTurn, 0
	}
	t.end, t.appends = r.End, min(t.appends, shortTurn)+1
	t.Short = t.Short && t.appends <= shortTurn
	return t.Short
}
