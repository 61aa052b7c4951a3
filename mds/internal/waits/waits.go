// Package waits keeps the callbacks of work that waits, and lets a component say whom it waits for.
// Every wait has a named blocker (L1), which `capstan why` links with those of mounts and OSDs.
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

// List holds the callbacks that wait for one event.
type List []func()

// Wait runs fn at the next Wake.
func (l *List) Wait(fn func()) { *l = append(*l, fn) }

// Wake runs the callbacks in order. Those that they add wait for the next Wake.
func (l *List) Wake() {
	woken := *l
	*l = nil
	for _, fn := range woken {
		fn()
	}
}

// Countdown returns a function whose nth call runs done. If n is 0, it runs done at once.
func Countdown(n int, done func()) func() {
	if n == 0 {
		done()
	}
	return func() {
		if n--; n == 0 {
			done()
		}
	}
}
