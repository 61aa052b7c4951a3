package fileio

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
)

// This file keeps the times true if the client dies while it has a write range (R1).

// announceOverwrite sends the time of a write ahead of its data, if the rank would otherwise keep the
// old mtime because that was set by hand. It waits for nothing: if the message is lost, the rank
// still raises TimeSeq.
func (f *Files) announceOverwrite(in *inode.Inode, r extent.Range) {
	mtimeWasSet := in.TimeSeq > 0 && in.Attr.Mtime != in.Attr.Ctime
	if mtimeWasSet && r.Off < in.Attr.Size && in.Buffer == nil && !in.Dirty.Unsent() {
		in.Wrote(extent.Range{})
		f.Caps.FlushDirty(in)
	}
}

// FinishWriting makes h a handle for reading, and then syncs. A flush that gives up Fw ends the range.
func (f *Files) FinishWriting(o *op.Op, h *inode.Handle) error {
	in := h.Inode
	if err := f.Sessions.AcrossEvictions(o, func() error { return f.Data.Settle(o, in) }); err != nil {
		return err
	}
	h.BecomeReadOnly()
	if in.Use.Opens().Write == 0 && in.Holds(caps.FileWr) && in.At.IsOpen() && !in.Cap.Revoking() {
		in.MarkDirty(0)
		f.Caps.EndWriting(in)
	}
	return f.Fsync(o, h, false)
}
