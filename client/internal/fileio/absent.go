package fileio

import (
	"errors"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
)

// An absent object is a hole only while the client's caps keep the rank from removing the file's objects.
// A truncation, a move to another pool or a purge may have removed the object otherwise. This file has
// the check for that, rule AO of docs/internals/data.md.

// errOutdated says that objects may have been removed while a call looked at them. It ends in untilCurrent.
var errOutdated = errors.New("client: the file's objects may have been removed during the call")

// objectView is what a call assumes about the objects of a file when it begins to look at them.
type objectView struct {
	in       *inode.Inode
	term     session.Term
	truncSeq uint32
	pool     uint32
}

func viewOf(in *inode.Inode) objectView {
	if in.InSnapshot() {
		return objectView{in: in}
	}
	return objectView{in: in, term: in.At.Term(), truncSeq: in.TruncSeq, pool: in.Layout.Pool}
}

// current reports whether the client knows that no objects were removed since the view began. A snapshot
// has no caps; snapview.Use checks that it still exists.
func (v objectView) current() bool {
	in := v.in
	return in.InSnapshot() || v.term.Lasts() && in.TruncSeq == v.truncSeq && in.Layout.Pool == v.pool
}

// untilCurrent repeats a call that reads objects, until the call has neither returned errOutdated nor met
// an eviction.
func (f *Files) untilCurrent(o *op.Op, call func() error) error {
	for {
		life := f.Sessions.Life
		err := call()
		f.Sessions.CheckFence(o, life, err)
		if life == f.Sessions.Life && !errors.Is(err, errOutdated) || errors.Is(err, op.ErrInterrupted) {
			return err
		}
		if o.Loan != nil {
			o.Loan.Return()
		}
	}
}

// search runs a search for data or holes, which gets the file's present size. A search may take long, so
// no revoke waits for it. It waits for its cap again at the end instead: the grant would show a truncation.
func (f *Files) search(o *op.Op, h *inode.Handle, find func(size uint64) error) error {
	in := h.Inode
	if in.InSnapshot() || !in.IsFile() {
		return find(in.Attr.Size)
	}
	if err := f.Caps.Need(o, in, h, ioCap(h)); err != nil {
		return err
	}
	view := viewOf(in)
	if err := find(in.Attr.Size); err != nil {
		return err
	}
	if err := f.Caps.Need(o, in, h, ioCap(h)); err != nil || view.current() {
		return err
	}
	return errOutdated
}

// ioCap is the cap under which a handle asks the OSDs where the file has data.
func ioCap(h *inode.Handle) caps.Bits {
	if h.Read {
		return caps.FileRd
	}
	return caps.FileWr
}
