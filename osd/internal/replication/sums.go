package replication

import (
	"hash/crc32"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// The data of a large write is summed up once on each OSD, when it arrives. An xattr in the same entry,
// such as the object's history, must not cost another pass.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf extends a message's checksum by a step's data, unless that would read large data.
func sumOf(crc uint32, m *wire.ObjOp) (uint32, bool) {
	if m.Kind == wire.ObjSetXattr && len(m.Data) < wire.SumBytes {
		return crc32.Update(crc, castagnoli, m.Data), true
	}
	return m.SumOf(crc)
}

// beginsMessage reports whether an entry has summed blocks that would not be aligned after size bytes.
// The replica could then neither use their sums nor write them past the page cache.
func beginsMessage(e *pglog.Entry, size int) bool {
	return size%wire.SumBytes != 0 && slices.ContainsFunc(e.Muts, func(m wire.ObjOp) bool { return len(m.Sums) > 0 })
}
