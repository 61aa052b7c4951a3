package inode

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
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
	clean := in.clean()
	in.writes.Add(change, in.TruncSeq, clean)
	in.saveWriter(change.By, clean)
	if r := change.Range; !change.Attrs && r.Off < in.Attr.Size && in.writes.Spans(r) {
		if in.overwrites == nil {
			in.overwrites = &author.Overwrites{}
		}
		old, _ := in.Buffer.Parts(r)
		in.overwrites.Add(change.At, r, old)
	}
	return nil
}

// maxSavedWriters limits the authors of a file that a successor can tell apart. Further ones widen the last.
const maxSavedWriters = 8

// saveWriter tells a successor process whose changes die with this one. With clean, no earlier ones would.
func (in *Inode) saveWriter(by author.Author, clean bool) {
	state := in.table.Env.State
	isSame := func(w *mountstate.Writer) bool { return w.By == mountstate.Program(by) }
	switch n := len(in.savedWriters); {
	case state == nil, (n == 1 || !clean) && slices.ContainsFunc(in.savedWriters, isSame):
		return
	case clean:
		in.dropSavedWriters()
	case n == maxSavedWriters:
		last := in.savedWriters[n-1]
		last.By = mountstate.Program(author.Either(author.Author(last.By), by))
		return
	}
	in.savedWriters = append(in.savedWriters, state.Writers.Add(mountstate.Writer{Ino: in.Ino, By: mountstate.Program(by)}))
}

func (in *Inode) dropSavedWriters() {
	for _, w := range in.savedWriters {
		in.table.Env.State.Writers.Remove(w)
	}
	in.savedWriters = in.savedWriters[:0]
}

// Writers lists the authors of the Runs.
func (in *Inode) Writers() []author.Author { return author.AuthorsOf(in.Runs()) }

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
