package treecopy

import (
	"bytes"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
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
		return inDestination(dst.WriteAt(data, offset))
	}
	for offset < limit {
		from, to, err := src.NextData(offset)
		if err != nil {
			return 0, 0, inSource(err)
		}
		// Some file systems, such as NFS before 4.2, store holes but cannot say where.
		hiddenHoles := src.IsSparse() && to-from == src.Size
		for offset, to = from, min(to, limit); offset < to; offset += chunkBytes {
			data := j.buffer(0)[:min(chunkBytes, to-offset)]
			if err := errors.Join(c.ctx.Err(), inSource(src.ReadAt(data, offset))); err != nil {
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
	if err := after.Stat(); err != nil {
		return inSource(err)
	} else if after.Size != src.Size || after.Mtim != src.Mtim {
		return errChanged
	}
	if written == src.Size {
		return nil
	}
	// Otherwise a power failure could keep the size and the time, and lose the data before a hole.
	if written > 0 {
		if err := dst.Fsync(); err != nil {
			return inDestination(err)
		}
	}
	if end == src.Size {
		return nil
	}
	return inDestination(nofollow.Call("truncate", func() error { return unix.Ftruncate(dst.FD, src.Size) }))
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
