// Package batchio defines the interface for batch reads between a program and a mount, as
// docs/reference/interfaces.md describes it. It also has a reader for Go programs.
package batchio

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"syscall"
)

// FileName is the name of the batch file in any directory. It is one byte too long for a real entry,
// so it hides none, and nobody can create it on another file system.
var FileName = ".capstan-batch" + strings.Repeat("_", 242)

const (
	// MaxSubmitBytes is the largest size that the number of an ioctl can state.
	MaxSubmitBytes = 1<<14 - 1
	// MaxQueued is how many items of one descriptor may be submitted and not yet read.
	MaxQueued = 4096
	// MaxResultBytes is the most data that an item returns. A larger one is Declined.
	MaxResultBytes = 4 << 20
	// ToEnd is the length of an item that asks for the rest of its file.
	ToEnd = math.MaxUint64
	// Declined is the errno of an item that the program must read with open and read.
	Declined = syscall.EAGAIN

	// HeaderBytes precede the data of each result.
	HeaderBytes = 8

	rangeBytes = 16
	submitBase = 0x4000ca02 // _IOW(0xca, 2, char[0])
	sizeShift  = 16
)

// Item asks for a range of the file at a path below the batch file's directory.
type Item struct {
	Path           string
	Offset, Length uint64
}

// SubmitIoctl returns the number of the ioctl that submits n bytes of items.
func SubmitIoctl(n int) uint32 { return submitBase | uint32(n)<<sizeShift }

// IsSubmit reports whether an ioctl is a SubmitIoctl.
func IsSubmit(cmd uint32) bool { return cmd&^(MaxSubmitBytes<<sizeShift) == submitBase }

// Append adds the item to a submission. Its path must have no NUL.
func (it Item) Append(b []byte) []byte {
	b = binary.NativeEndian.AppendUint64(b, it.Offset)
	b = binary.NativeEndian.AppendUint64(b, it.Length)
	return append(append(b, it.Path...), 0)
}

// ParseItems decodes a submission. Its errors wrap EINVAL.
func ParseItems(submission []byte) (items []Item, _ error) {
	text := string(submission) // one copy for all paths
	for at := 0; at < len(text); {
		path, _, ended := strings.Cut(text[min(at+rangeBytes, len(text)):], "\x00")
		if !ended {
			return nil, fmt.Errorf("item %d is cut off: %w", len(items), syscall.EINVAL)
		}
		it := Item{path, binary.NativeEndian.Uint64(submission[at:]), binary.NativeEndian.Uint64(submission[at+8:])}
		if it.Offset > math.MaxInt64 {
			return nil, fmt.Errorf("item %d has a negative offset: %w", len(items), syscall.EINVAL)
		}
		items = append(items, it)
		at += rangeBytes + len(path) + 1
	}
	return items, nil
}

// Result answers one item. It has no data if Errno is set.
type Result struct {
	Errno syscall.Errno
	Data  []byte
}

// Header returns what precedes the data.
func (r Result) Header() (h [HeaderBytes]byte) {
	binary.NativeEndian.PutUint32(h[0:], uint32(r.Errno))
	binary.NativeEndian.PutUint32(h[4:], uint32(len(r.Data)))
	return h
}
