// Package waits keeps the callbacks of work that waits, and lets a component say whom it waits for.
// Every wait has a named blocker (L1), which `capstan why` links with those of mounts and OSDs.
package waits

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Blocker is one thing that a wait waits for.
type Blocker struct {
	Kind       string `json:"kind"` // client, request, file-lock, rank, recovery, object, journal, monitors, silence, more
	Text       string `json:"text"`
	Client     string `json:"client,omitempty"`
	Host       string `json:"host,omitempty"`
	PID        uint32 `json:"pid,omitempty"` // client: the mount's process; file-lock: the holder
	Tid        uint64 `json:"tid,omitempty"` // request
	Ino        string `json:"ino,omitempty"`
	SinceMs    int64  `json:"since_ms,omitempty"`
	DeadlineMs int64  `json:"deadline_ms,omitempty"` // the wait ends by force then
	Rank       int32  `json:"rank,omitempty"`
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

// MaxNamed is how many blockers of one kind a wait names. When a rack fails, each of hundreds of
// requests may wait for each of hundreds of clients.
const MaxNamed = 7

// More stands for n blockers that are not named. others is a plural noun, as in "clients".
func More(n int, others string) Blocker {
	return Blocker{Kind: "more", Text: fmt.Sprintf("other %s (%d)", others, n)}
}

// Name describes the first of n blockers, and says how many others there are.
func Name(n int, others string, describe func(i int) Blocker) (list []Blocker) {
	for i := range min(n, MaxNamed) {
		list = append(list, describe(i))
	}
	if n > MaxNamed {
		list = append(list, More(n-MaxNamed, others))
	}
	return list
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
