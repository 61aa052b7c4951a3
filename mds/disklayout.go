package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// LayoutOf returns the layout of a stored inode, for tools. Its ObjectSize is 0 if it has none.
func LayoutOf(in *InodeRecord) wire.Layout {
	return (&record.Inode{Pool: in.Pool, ObjectSize: in.ObjectSize, Xattrs: in.Xattrs}).Layout()
}
