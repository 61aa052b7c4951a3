package diskcache

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// The ledger is a file of 64-bit numbers: the bytes in each bucket, and then these two.
const (
	totalSlot = buckets + iota
	checkSlot // the complement of the total, once all buckets have been counted
)

// ledger tells the processes that share a store how large it is. A crash may leave it inexact, and
// eviction corrects each bucket that it visits.
type ledger struct {
	file *os.File
	err  error // the first
}

// withLedger calls f while no other thread or process uses the ledger.
func withLedger(root *os.Root, f func(*ledger)) error {
	file, err := root.OpenFile("usage", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	l := ledger{file, unix.Flock(int(file.Fd()), unix.LOCK_EX)}
	if l.err == nil {
		f(&l)
	}
	return errors.Join(l.err, file.Close())
}

func (l *ledger) get(slot int) int64 {
	var b [8]byte
	_, err := l.file.ReadAt(b[:], int64(8*slot))
	l.err = cmp.Or(l.err, unless(io.EOF, err))
	return int64(binary.BigEndian.Uint64(b[:]))
}

func (l *ledger) put(slot int, n int64) {
	_, err := l.file.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(n)), int64(8*slot))
	l.err = cmp.Or(l.err, err)
}

// total reports false if the ledger is new or damaged.
func (l *ledger) total() (bytes int64, counted bool) {
	bytes = l.get(totalSlot)
	return bytes, bytes >= 0 && l.get(checkSlot) == ^bytes
}

func (l *ledger) add(bucket int, bytes int64) {
	total, counted := l.total()
	l.put(bucket, l.get(bucket)+bytes)
	l.put(totalSlot, total+bytes)
	if counted {
		l.put(checkSlot, ^(total + bytes))
	}
}

// sum sets the total from the buckets, which have all been counted.
func (l *ledger) sum() {
	var total int64
	for bucket := range buckets {
		total += l.get(bucket)
	}
	l.put(totalSlot, total)
	l.put(checkSlot, ^total)
}
