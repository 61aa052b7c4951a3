// Package waits lets a component say whom its work waits for. Every wait has a named blocker (L1),
// which `capstan why` links with those of mounts and OSDs.
package waits

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Blocker has the fields of mds.On, which documents them.
type Blocker struct {
	Kind, Text, Client, Host string
	PID                      uint32
	Tid                      uint64
	Ino                      string
	SinceMs, DeadlineMs      int64
	Rank                     int32
}

// Rank names a rank. The text completes "waits for mds rank n".
func Rank(n wire.Rank, format string, args ...any) []Blocker {
	text := fmt.Sprintf("mds rank %d ", n) + fmt.Sprintf(format, args...)
	return []Blocker{{Kind: "rank", Rank: int32(n), Text: text}}
}

// OSDs names object I/O for an inode.
func OSDs(ino wire.Ino, format string, args ...any) []Blocker {
	return []Blocker{{Kind: "object", Ino: ino.String(), Text: "the OSDs: " + fmt.Sprintf(format, args...)}}
}
