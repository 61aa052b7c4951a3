package iobench

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// pattern returns what belongs at off in a file. Every word differs with the name and its offset, so
// misplaced data is noticed.
func (j *job) pattern(name string, off, size int64) []byte {
	const odd = 0x9e3779b97f4a7c15
	word := (uint64(crc32.ChecksumIEEE([]byte(name)))<<32 + uint64(off)/8 + 1) * odd
	for i := int64(0); i < size; i, word = i+8, word+odd {
		binary.LittleEndian.PutUint64(j.want[i:], word)
	}
	return j.want[:size]
}

func (j *job) write(f File, name string, off, size int64) error {
	_, err := f.WriteAt(j.pattern(name, off, size), off)
	return err
}

func (j *job) verify(f File, name string, off, size int64) error {
	n, err := f.ReadAt(j.got[:size], off)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case !bytes.Equal(j.got[:n], j.pattern(name, off, size)):
		return fmt.Errorf("%s: the %d bytes at offset %d are not what was written", name, size, off)
	}
	return nil
}
