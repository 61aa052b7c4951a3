package rankjournal

import "github.com/capstan-fs/capstan/journal"

// Cursor is how far a journal has been read. A long entry is split over several frames, so the
// cursor also holds the first frames of an entry whose last frame it has not seen yet.
type Cursor struct {
	mark journal.Mark
	join journal.Joiner
}

// At returns a cursor at start, where an entry must begin.
func At(start journal.Mark) Cursor { return Cursor{mark: start} }

// Mark is the end of the last frame that was accepted. It may lie within a split entry.
func (c *Cursor) Mark() journal.Mark { return c.mark }

// Pass is one attempt to read from a cursor to the end of the journal. Once it has seen the end it
// reads no more frames, so a reader of a growing journal begins a new pass each time.
//
// After an error of apply, the cursor may have lost the first frames of the refused entry. It must
// not be used for another pass.
type Pass struct {
	cursor *Cursor
	frames *journal.Replayer
	apply  func(entry journal.Record) error
}

// Begin starts a pass that gives each whole entry to apply, and advances the cursor. The entry's
// data is valid until apply returns. Frames are checked against h, but h.Expire is ignored.
func (c *Cursor) Begin(read journal.ReadFunc, h journal.Header, apply func(entry journal.Record) error) *Pass {
	h.Expire = c.mark
	frames := journal.NewReplayer(read, h, journal.DefaultLimits)
	frames.Forks = true // a revival takes back only the PGs that the chosen copy has written to
	return &Pass{cursor: c, frames: frames, apply: apply}
}

// AfterRevival says whether the metadata was revived from another copy, and the rank has not been active since.
func (p *Pass) AfterRevival(revived bool) *Pass {
	p.frames.JustForked = revived
	return p
}

// Until reads the frames that begin before limit. It stops without an error where no intact frame
// follows. An error of apply is returned as it is.
func (p *Pass) Until(limit journal.Pos) error { return p.frames.Until(limit, p.accept) }

// Finish reads the remaining frames and returns where the journal ends. Unlike Until, it fails with
// journal.ErrHole if the header or a later frame says that more was durable.
func (p *Pass) Finish() (journal.End, error) { return p.frames.Finish(p.accept) }

func (p *Pass) accept(frame journal.Record) error {
	entry, complete, err := p.cursor.join.Add(frame)
	if err != nil {
		return &JoinError{err}
	}
	if complete {
		if err := p.apply(entry); err != nil {
			return err
		}
	}
	p.cursor.mark = journal.Mark{Pos: frame.End, Seq: frame.Seq + 1, Inc: frame.Inc}
	return nil
}

// JoinError reports an intact frame that continues an entry whose first frame is missing.
type JoinError struct{ err error }

func (e *JoinError) Error() string { return e.err.Error() }
func (e *JoinError) Unwrap() error { return e.err }
