package inode

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// AdmitData admits a write under the caps, and records its author. No wait may follow before the write.
func (in *Inode) AdmitData(o *op.Op, r extent.Range) error {
	return in.admit(o, author.Run{Range: r, Size: max(in.Attr.Size, r.End)})
}

// AdmitAttrs is AdmitData for a change of size or times, after which the file has the given size.
func (in *Inode) AdmitAttrs(o *op.Op, size uint64) error {
	change := author.Run{Size: size, Attrs: true}
	if size < in.Attr.Size {
		change.Range = extent.Between(size, in.Attr.Size)
	}
	return in.admit(o, change)
}

func (in *Inode) admit(o *op.Op, change author.Run) error {
	if err := o.Admit(); err != nil {
		return err
	}
	if in.writes == nil {
		in.writes = &author.Writes{}
	}
	change.By, change.At = o.Intent().By, in.table.Env.NextOrder()
	if m := in.Mapping; m != nil && o.Intent().WritesBack() {
		change.AddStores(m.Stores(), m.Mappers())
	}
	clean := in.clean()
	in.writes.Add(change, in.TruncSeq, clean)
	in.writers.Note(in.writerMirror(), change.By, change.At, clean)
	if r := change.Range; !change.Attrs && r.Off < in.Attr.Size && in.writes.Spans(r) {
		if in.overwrites == nil {
			in.overwrites = &author.Overwrites{}
		}
		old, _ := in.Buffer.Parts(r)
		in.overwrites.Add(change.At, r, old)
	}
	return nil
}

func (in *Inode) writerMirror() author.WriterMirror {
	if state := in.table.Env.State; state != nil {
		return author.WriterMirror{Table: &state.Writers, Ino: in.Ino}
	}
	return author.WriterMirror{}
}

// WritersSince lists the authors of the changes from a point on, as far as the file was not clean in between.
func (in *Inode) WritersSince(at author.Order) []author.Author { return in.writers.Since(at) }

// clean reports whether all admitted changes are durable.
func (in *Inode) clean() bool { return !in.Unflushed() && in.Dirty.Flushes() == 0 }

// LatestWrite returns the last admitted change, or 0 for its order.
func (in *Inode) LatestWrite() (author.Author, author.Order) { return in.writes.Latest() }

// settleHistory notes that all changes of the file have become durable, if they have.
func (in *Inode) settleHistory() {
	if by, at := in.LatestWrite(); at > in.reached && in.clean() && !in.Stranded && in.Use.Writes() == 0 {
		in.table.Env.Reached.Note(by, at)
		in.reached = at
		in.overwrites = nil
	}
}

// MayExceed reports whether the file may have data at or beyond an offset.
func (in *Inode) MayExceed(off uint64) bool { return off < in.Attr.Size || !in.Knows(wire.MaskFile) }

// WrittenBeforeRequest reports whether some request has followed a change that is not durable.
func (in *Inode) WrittenBeforeRequest() bool {
	return !in.clean() && in.writes.Precede(in.table.Env.LastRequest())
}

// Overwrites returns those among the Runs.
func (in *Inode) Overwrites() author.Overwrites {
	if in.overwrites == nil {
		return author.Overwrites{}
	}
	return *in.overwrites
}

// Runs returns the admitted changes since the file was last clean, oldest first.
func (in *Inode) Runs() []author.Run { return in.writes.Runs(in.TruncSeq) }

// ForgetWrites follows an eviction, after which the file looks clean although it may have lost changes.
func (in *Inode) ForgetWrites() {
	_, in.reached = in.LatestWrite()
	in.overwrites = nil
}

// EnsureHolders returns Holders, which is then not nil.
func (in *Inode) EnsureHolders() *holders.File {
	if in.Holders == nil {
		in.Holders = in.table.Env.Holders.NewFile()
	}
	return in.Holders
}
