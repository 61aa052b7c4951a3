package journal

import "fmt"

// A record longer than Limits.Record is split over consecutive frames. The payload of each begins
// with splitMarker and a byte of flags, so no other record of such a log may begin with the marker.
const (
	splitMarker = 0xff
	splitFirst  = 1
	splitLast   = 2
	splitHeader = 2
)

// CommitSplit is Commit for a record of any length. The log must be read through a Joiner.
func (w *Writer) CommitSplit(b []byte) Pos {
	if w.Len(b) <= w.lim.Record {
		return w.Commit(b)
	}
	rest := append([]byte(nil), b[len(b)-w.Len(b):]...) // b may share its array with a queued run
	for flags := byte(splitFirst); len(rest) > 0; flags = 0 {
		n := min(len(rest), w.lim.Record-splitHeader)
		if n == len(rest) {
			flags |= splitLast
		}
		w.Commit(append(append(w.Begin(), splitMarker, flags), rest[:n]...))
		rest = rest[n:]
	}
	return w.end
}

// Joiner reassembles the records that CommitSplit split. A record whose last frame is missing was
// never durable and is skipped. The zero value is ready for use.
type Joiner struct {
	pending *Record
}

// Add takes the next frame of a replay and reports whether it completes a record. The record has
// the position and sequence number of its first frame and the end of its last.
func (j *Joiner) Add(frame Record) (rec Record, complete bool, err error) {
	if len(frame.Data) < splitHeader || frame.Data[0] != splitMarker {
		j.pending = nil
		return frame, true, nil
	}
	flags := frame.Data[1]
	if flags&splitFirst != 0 {
		j.pending = &Record{Pos: frame.Pos, Seq: frame.Seq, Inc: frame.Inc}
	}
	if j.pending == nil || j.pending.Inc != frame.Inc {
		return rec, false, fmt.Errorf("journal: the frame at %d continues a record that has no beginning", frame.Pos)
	}
	j.pending.Data, j.pending.End = append(j.pending.Data, frame.Data[splitHeader:]...), frame.End
	if flags&splitLast == 0 {
		return rec, false, nil
	}
	rec, j.pending = *j.pending, nil
	return rec, true, nil
}
