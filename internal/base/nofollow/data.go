package nofollow

import (
	"errors"
	"io"

	"golang.org/x/sys/unix"
)

// smallBytes is the size up to which a file with enough blocks has no holes worth finding.
const smallBytes = 1 << 20

// IsSparse reports whether a file has fewer blocks than bytes.
func (n *Node) IsSparse() bool { return n.Blocks*512 < n.Size }

// NextData returns the first range at or after offset that is not a hole. At the end it is empty. A
// large file is asked even if it has enough blocks, since some of them may lie beyond its end.
func (n *Node) NextData(offset int64) (from, to int64, err error) {
	if !n.IsSparse() && n.Size <= smallBytes {
		return offset, n.Size, nil
	}
	err = Call("seek", func() (err error) {
		if from, err = unix.Seek(n.FD, offset, unix.SEEK_DATA); err == nil {
			to, err = unix.Seek(n.FD, from, unix.SEEK_HOLE)
		}
		return err
	})
	switch {
	case errors.Is(err, unix.ENXIO):
		return n.Size, n.Size, nil
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP), err == nil && (from < offset || to <= from):
		return offset, n.Size, nil
	}
	return min(from, n.Size), min(to, n.Size), err
}

// ReadAt fills data.
func (n *Node) ReadAt(data []byte, offset int64) error {
	return Call("read", func() error {
		for len(data) > 0 {
			size, err := unix.Pread(n.FD, data, offset)
			if err != nil {
				return err
			} else if size == 0 {
				return errors.New("the file is shorter than its size said")
			}
			data, offset = data[size:], offset+int64(size)
		}
		return nil
	})
}

// WriteAt writes all of data.
func (n *Node) WriteAt(data []byte, offset int64) error {
	return Call("write", func() error {
		for len(data) > 0 {
			size, err := unix.Pwrite(n.FD, data, offset)
			if err != nil {
				return err
			} else if size == 0 {
				return io.ErrShortWrite
			}
			data, offset = data[size:], offset+int64(size)
		}
		return nil
	})
}
