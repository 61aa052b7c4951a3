package fileio

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// readImmutable reads a file of a snapshot, which needs no caps.
func (f *Files) readImmutable(o *op.Op, h *inode.Handle, r extent.Range, page bool) (data []byte, err error) {
	in := h.Inode
	if r.End = min(r.End, in.Attr.Size); r.Off >= r.End {
		return nil, nil
	} else if in.Inline.Active() {
		return slices.Clone(in.Inline.Data()[r.Off:r.End]), nil
	}
	if data, err = f.readCached(o, h, r, page); data == nil && err == nil {
		data, _, err = f.readObjects(o, in, r)
	}
	return data, err
}

// StoredBytes returns the space that the objects of such a file take.
func (f *Files) StoredBytes(o *op.Op, in *inode.Inode) (n uint64, _ error) {
	for from, to := in.Layout.Objects(0, in.Attr.Size); from < to; {
		l, err := f.listObjects(o, in, from, to, wire.MaxListed)
		from = l.Next
		if err != nil {
			return 0, err
		}
		for _, obj := range l.Objects {
			n += obj.Allocated
		}
	}
	return n, nil
}
