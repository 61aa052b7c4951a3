package issuer

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Hosts that append to one file take turns as its loner. The next one need not wait until the flush of
// the last is durable: no crash can undo that size. Either its client sends the flush again, or the rank
// finds the size in the objects (R1). The appenders also keep their write ranges between turns. So a
// turn costs one commit, that of its data.

// takesTurns reports whether a flush is that of an appender who may soon be the loner again.
func takesTurns(in *cache.Inode, m *wire.CapUpdate) bool {
	return m.Appended && in.IsReg() && in.Caps.Len() > 1 && m.TruncSeq == in.Rec.TruncSeq
}

// turnStamp is the stamp of a grant that begins a turn: that of the file without its latest appends.
func turnStamp(in *cache.Inode) journal.Pos {
	if f := in.File(); f != nil && f.Appends.Last == in.Stamp.Pos() {
		return f.Appends.Before
	}
	return in.Stamp.Pos()
}
