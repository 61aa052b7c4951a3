package inode

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/op"
)

// AdmitData admits a write under the caps, and records its author. No wait may follow before the write.
func (in *Inode) AdmitData(o *op.Op, r extent.Range) error {
	return in.admit(o, author.Run{Range: r, Size: max(in.Attr.Size, r.End)})
}

// AdmitAttrs is AdmitData for a change of size or times, after which the file has the given size.
func (in *Inode) AdmitAttrs(o *op.Op, size uint64) error {
	return in.admit(o, author.Run{Size: size, Attrs: true})
}

func (in *Inode) admit(o *op.Op, change author.Run) error {
	if err := o.Admit(); err != nil {
		return err
	}
	if in.writes == nil {
		in.writes = &author.Writes{}
	}
	change.By, change.At = o.Intent().By, in.table.Env.NextOrder()
	in.writes.Add(change, in.TruncSeq, !in.Unflushed() && in.Dirty.Flushes() == 0)
	return nil
}

// Runs returns the admitted changes since the file was last clean, oldest first.
func (in *Inode) Runs() []author.Run { return in.writes.Runs(in.TruncSeq) }

// EnsureHolders returns Holders, which is then not nil.
func (in *Inode) EnsureHolders() *holders.File {
	if in.Holders == nil {
		in.Holders = in.table.Env.Holders.NewFile()
	}
	return in.Holders
}
