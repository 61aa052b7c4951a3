package extsort

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// A record is its key (8 bytes), the length of its value (4), and the value.
const headerBytes = 12

const (
	ioBytes    = 64 << 10
	punchBytes = 64 << 10 // the unit in which a file's space is given back
)

func appendRecord(b []byte, key uint64, value []byte) []byte {
	b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, key), uint32(len(value)))
	return append(b, value...)
}

// Space counts the bytes in a group of temporary files. Goroutines may share it.
type Space struct {
	mu        sync.Mutex
	now, peak int64
}

func (s *Space) add(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now += n
	s.peak = max(s.peak, s.now)
}

// Peak returns the most that the files have held at once.
func (s *Space) Peak() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peak
}

// tape is a sequence of records. It moves to a temporary file once it exceeds limit bytes.
type tape struct {
	space   *Space
	limit   int
	buf     []byte // what follows the file's contents
	file    *os.File
	written int64
	freed   int64
	err     error
}

func (t *tape) size() int64 { return t.written + int64(len(t.buf)) }

func (t *tape) add(key uint64, value []byte) error {
	if t.buf = appendRecord(t.buf, key, value); len(t.buf) >= t.limit {
		t.flush()
	}
	return t.err
}

func (t *tape) flush() {
	if t.file == nil && t.err == nil {
		file, err := os.CreateTemp("", "capstan-fsck-")
		if err == nil {
			t.file, err = file, os.Remove(file.Name())
		}
		t.fail(err)
	}
	if t.err == nil {
		n, err := t.file.Write(t.buf)
		t.written += int64(n)
		t.space.add(int64(n))
		t.fail(err)
	}
	t.buf = t.buf[:0]
}

func (t *tape) fail(err error) {
	if err != nil && t.err == nil {
		t.err = fmt.Errorf("use a temporary file (TMPDIR chooses its place): %w", err)
	}
}

// read returns a cursor before the records from start to end. With consume, they cannot be read again.
func (t *tape) read(start, end int64, buffer int, consume bool) *cursor {
	if t.file == nil {
		return &cursor{tape: t, r: bytes.NewReader(t.buf[start:end])}
	}
	t.flush()
	var r io.Reader = io.NewSectionReader(t.file, start, end-start)
	if consume {
		r = &consumer{tape: t, r: r, pos: start, kept: (start + punchBytes - 1) / punchBytes * punchBytes}
	}
	return &cursor{tape: t, r: bufio.NewReaderSize(r, buffer)}
}

func (t *tape) close() error {
	t.space.add(t.freed - t.written)
	file := t.file
	t.buf, t.file, t.written, t.freed = nil, nil, 0, 0
	if file == nil {
		return nil
	}
	return file.Close()
}

// consumer frees the disk space of what it has read.
type consumer struct {
	tape      *tape
	r         io.Reader
	pos, kept int64
}

func (c *consumer) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.pos += int64(n)
	if size := (c.pos - c.kept) / punchBytes * punchBytes; size > 0 {
		// A file system without holes frees the space when the file is closed.
		if unix.Fallocate(int(c.tape.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, c.kept, size) == nil {
			c.tape.freed += size
			c.tape.space.add(-size)
		}
		c.kept += size
	}
	return n, err
}

// cursor is a reader with its current record.
type cursor struct {
	tape   *tape
	r      io.Reader
	header [headerBytes]byte
	key    uint64
	value  []byte
}

// next is false at the end, and after an error, which the tape keeps.
func (c *cursor) next() bool {
	if c.tape.err != nil {
		return false
	}
	_, err := io.ReadFull(c.r, c.header[:])
	if errors.Is(err, io.EOF) {
		return false
	}
	if err == nil {
		n := int(binary.LittleEndian.Uint32(c.header[8:]))
		c.key, c.value = binary.LittleEndian.Uint64(c.header[:]), slices.Grow(c.value[:0], n)[:n]
		_, err = io.ReadFull(c.r, c.value)
	}
	c.tape.fail(err)
	return err == nil
}
