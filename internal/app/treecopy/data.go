package treecopy

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/sys/unix"
)

const (
	chunkBytes = 1 << 20
	blockBytes = 4 << 10 // the smallest hole
)

var errChanged = errors.New("the source changed while it was read")

// copyRange writes the data of a range in ascending order, so that dst reaches its size only when it is
// complete. It returns how much it has written, and up to where.
func (c *copier) copyRange(j *job, src, dst *node, offset, limit int64) (written, end int64, _ error) {
	write := func(data []byte, offset int64) error {
		written, end = written+int64(len(data)), offset+int64(len(data))
		c.bytes.Add(uint64(len(data)))
		return inDestination(dst.writeAt(data, offset))
	}
	for offset < limit {
		from, to, err := src.nextData(offset)
		if err != nil {
			return 0, 0, inSource(err)
		}
		// Some file systems, such as NFS before 4.2, store holes but cannot say where.
		hiddenHoles := src.isSparse() && to-from == src.Size
		for offset, to = from, min(to, limit); offset < to; offset += chunkBytes {
			data := j.buffer(0)[:min(chunkBytes, to-offset)]
			if err := errors.Join(c.ctx.Err(), inSource(src.readAt(data, offset))); err != nil {
				return 0, 0, err
			}
			if hiddenHoles {
				err = writeNonzero(data, offset, write)
			} else {
				err = write(data, offset)
			}
			if err != nil {
				return 0, 0, err
			}
		}
		offset = to
	}
	return written, end, nil
}

func (c *copier) copyData(j *job, src, dst *node) error {
	written, end, err := c.copyRange(j, src, dst, 0, src.Size)
	if err != nil {
		return err
	}
	after := *src
	if err := after.stat(); err != nil {
		return inSource(err)
	} else if after.Size != src.Size || after.Mtim != src.Mtim {
		return errChanged
	}
	if written == src.Size {
		return nil
	}
	// Otherwise a power failure could keep the size and the time, and lose the data before a hole.
	if written > 0 {
		if err := dst.fsync(); err != nil {
			return inDestination(err)
		}
	}
	if end == src.Size {
		return nil
	}
	return inDestination(call("truncate", func() error { return unix.Ftruncate(dst.fd, src.Size) }))
}

// writeNonzero writes the runs of blocks that are not all zero.
func writeNonzero(data []byte, offset int64, write func([]byte, int64) error) error {
	var zero [blockBytes]byte
	start := 0
	for at := 0; start < len(data); at += blockBytes {
		block := data[min(at, len(data)):min(at+blockBytes, len(data))]
		if !bytes.Equal(block, zero[:len(block)]) {
			continue
		}
		if at > start {
			if err := write(data[start:min(at, len(data))], offset+int64(start)); err != nil {
				return err
			}
		}
		start = at + blockBytes
	}
	return nil
}

func (n *node) isSparse() bool { return n.Blocks*512 < n.Size }

// nextData returns the first range at or after offset that is not a hole. At the end it is empty. A
// large file is asked even if it has enough blocks, since some of them may lie beyond its end.
func (n *node) nextData(offset int64) (from, to int64, err error) {
	if !n.isSparse() && n.Size <= chunkBytes {
		return offset, n.Size, nil
	}
	err = call("seek", func() (err error) {
		if from, err = unix.Seek(n.fd, offset, unix.SEEK_DATA); err == nil {
			to, err = unix.Seek(n.fd, from, unix.SEEK_HOLE)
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

func (n *node) readAt(data []byte, offset int64) error {
	return call("read", func() error {
		for len(data) > 0 {
			size, err := unix.Pread(n.fd, data, offset)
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

func (n *node) writeAt(data []byte, offset int64) error {
	return call("write", func() error {
		for len(data) > 0 {
			size, err := unix.Pwrite(n.fd, data, offset)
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
