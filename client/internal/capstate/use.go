package capstate

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/internal/base/must"
)

// Opens counts open files by what they need.
type Opens struct{ Read, Write, ReadWrite, Append, Lazy int }

// Any reports whether the file is open for I/O.
func (o Opens) Any() bool { return o != Opens{} }

// Use is what the client does with a file. It decides which caps are wanted, and what a revoke has to
// wait for.
type Use struct {
	Turn   Turn
	Stride Stride

	opens                     Opens
	reads, writes             int
	parkedReads, parkedWrites int
	appending                 bool           // an append has its turn
	closedWriter              bool           // the rank has not been told
	ordered                   []extent.Range // of the other writes that have their turn
	lastRead, lastWrite       int64
	footprint                 *Footprint // while the client writes beside other hosts
}

// Opens returns the counts of open files.
func (u *Use) Opens() Opens { return u.opens }

// Open adds a handle, or a mode that a handle has gained. It reports whether the file was not open for
// I/O before.
func (u *Use) Open(o Opens) (first bool) { return u.count(o, +1) }

// Close removes a handle with all its modes. It reports whether it was the last one for I/O.
func (u *Use) Close(o Opens) (last bool) {
	u.closedWriter = u.closedWriter || o.Write > 0
	return u.count(o, -1)
}

// OwesClose reports whether the last writer has closed the file, and TakeClose has not said so.
func (u *Use) OwesClose() bool { return u.closedWriter && u.opens.Write == 0 }

// Writer reports whether the file is open for writing, or the rank has yet to hear of its close.
func (u *Use) Writer() bool { return u.opens.Write > 0 || u.closedWriter }

// TakeClose is OwesClose for a message to the rank.
func (u *Use) TakeClose() bool {
	owed := u.OwesClose()
	u.closedWriter = false
	return owed
}

func (u *Use) count(o Opens, sign int) (changed bool) {
	before := u.opens.Read+u.opens.Write > 0
	u.opens.Read += sign * o.Read
	u.opens.Write += sign * o.Write
	u.opens.ReadWrite += sign * o.ReadWrite
	u.opens.Append += sign * o.Append
	u.opens.Lazy += sign * o.Lazy
	return before != (u.opens.Read+u.opens.Write > 0)
}

// CloseAll forgets every handle, when the client or a snapshot's inode ends.
func (u *Use) CloseAll() { u.opens = Opens{} }

// Reads counts those in progress under Fr.
func (u *Use) Reads() int { return u.reads }

// BeginRead keeps Fr implemented until EndRead.
func (u *Use) BeginRead() { u.reads++ }

// EndRead reports whether it was the last read, for which a revoke may be waiting.
func (u *Use) EndRead() (last bool) {
	must.Holdf(u.reads > 0, "a read ends that has not begun")
	u.reads--
	return u.reads == 0
}

// Writes counts those in progress under Fw.
func (u *Use) Writes() int { return u.writes }

// BeginWrite keeps Fw implemented until EndWrite.
func (u *Use) BeginWrite() { u.writes++ }

// EndWrite reports whether it was the last write, for which a revoke may be waiting.
func (u *Use) EndWrite() (last bool) {
	must.Holdf(u.writes > 0, "a write ends that has not begun")
	u.writes--
	return u.writes == 0
}

// ParkedReads counts the reads that wait for caps. They may own pages.
func (u *Use) ParkedReads() int { return u.parkedReads }

// ParkedWrites counts the writes that wait for caps. They may own pages.
func (u *Use) ParkedWrites() int { return u.parkedWrites }

// Park makes the file want the caps of a read or a write while a caller waits for bits.
func (u *Use) Park(bits caps.Bits) { *u.parked(bits)++ }

// Unpark ends a Park with the same bits.
func (u *Use) Unpark(bits caps.Bits) { *u.parked(bits)-- }

func (u *Use) parked(bits caps.Bits) *int {
	if bits&WriteBits != 0 {
		return &u.parkedWrites
	}
	return &u.parkedReads
}

// BeginAppend reports whether the caller has got the turn. One append at a time chooses its offset.
func (u *Use) BeginAppend() bool {
	if u.appending {
		return false
	}
	u.appending = true
	return true
}

// EndAppend gives the turn back.
func (u *Use) EndAppend() { u.appending = false }

// BeginRange reports whether the caller has got the turn for r. Overlapping writes that reached two
// objects in different orders would be mixed.
func (u *Use) BeginRange(r extent.Range) bool {
	if slices.ContainsFunc(u.ordered, r.Overlaps) {
		return false
	}
	u.ordered = append(u.ordered, r)
	return true
}

// EndRange gives the turn back.
func (u *Use) EndRange(r extent.Range) {
	u.ordered = slices.DeleteFunc(u.ordered, func(other extent.Range) bool { return other == r })
}

// LastRead is the time of the last NoteRead, or 0.
func (u *Use) LastRead() int64 { return u.lastRead }

// LastWrite is the time of the last NoteWrite, or 0.
func (u *Use) LastWrite() int64 { return u.lastWrite }

// NoteRead makes a file that is open for reading want its caps for caps_wanted_delay from now.
func (u *Use) NoteRead(now int64) { u.lastRead = now }

// NoteWrite makes a file that is open for writing want its caps for caps_wanted_delay from now.
func (u *Use) NoteWrite(now int64) { u.lastWrite = now }

// Rest makes an open file want no caps before its next use.
func (u *Use) Rest() { u.lastRead, u.lastWrite = 0, 0 }
