package client

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A stat only pauses another host's writer (xsyn), and so shows a size whose last bytes may not be
// stored. Only the kernel gets that size. Reads and writes go by Inode.attr, which never exceeds the
// stored data, since the writer may die.

// statSize is the size that the kernel is shown.
func (in *Inode) statSize() uint64 { return max(in.attr.Size, in.bufferedSize) }

// applyBufferedSize precedes the other attributes of st.
func (in *Inode) applyBufferedSize(st *wire.InodeStat) {
	switch {
	case st.Valid&wire.MaskFile != 0 || st.TruncSeq > in.tseq:
		in.bufferedSize = st.BufferedSize
	case st.Attr.Mode != 0 && st.Cap != nil && st.Cap.Pending&(caps.FileRd|caps.FileWr) != 0:
		// The buffer has been stored or lost, and the rank's size says which.
		in.attr.Size, in.bufferedSize = max(in.attr.Size, min(in.bufferedSize, st.Attr.Size)), 0
	}
}

// paused reports whether this host is the writer, and keeps its buffer without Fw.
func (in *Inode) paused() bool {
	return in.cap.implemented&(caps.FileBuffer|caps.FileWr|caps.FileExcl) == caps.FileBuffer
}
