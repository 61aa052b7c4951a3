package claims

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Read returns the change that must be durable before a client may read a file in dir, or nil. Reads matter
// only to an absent client that loses a lock, but that may be at another rank.
func (l *Ledger) Read(ino, dir wire.Ino, barrier wire.Epoch) *record.Claims {
	watched := l.anyRead || l.changing[ino]+l.changing[dir] > 0
	switch {
	case !watched || l.ReadSince(ino, l.newest):
		return nil
	case len(l.reads) >= MaxUses:
		return &record.Claims{ReadFloor: l.newest}
	}
	return &record.Claims{Reads: []record.Read{{Ino: ino, At: barrier}}}
}

// ReadSince reports whether others may have read a file that a session was changing, since its fence.
func (l *Ledger) ReadSince(ino wire.Ino, fence wire.Epoch) bool {
	return max(l.readFloor, l.reads[ino]) >= fence
}
