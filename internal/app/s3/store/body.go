package store

import (
	"crypto/md5"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"sync"

	"github.com/capstan-fs/capstan/client"
)

// chunkBytes is the largest read or write that the client gets, as from a mount.
const chunkBytes = 1 << 20

var chunks = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// Body is the data of an upload. It counts only if Reader ends with io.EOF after Size bytes, so a
// reader that verifies a signature or checksum can still refuse it at the end.
type Body struct {
	Reader   io.Reader
	Size     int64
	Checksum func() Checksum // called after the end; may be nil
	Source   *Reader         // the object of which the data is a copy, or nil
}

// isSmall reports whether receive reads and verifies all of the body.
func (body Body) isSmall() bool { return body.Size < chunkBytes }

// intake reads a body in chunks, one ahead of the writes.
type intake struct {
	body  Body
	md5   hash.Hash
	buf   *[chunkBytes]byte
	chunk []byte // read and not yet written
	total int64
	ended bool
}

// receive reads the first chunk. The client may wait for this before it sends any, so checks come first.
func (b *Bucket) receive(body Body) (*intake, error) {
	if body.Source != nil {
		b.requester.KeepWaiting()
	}
	in := &intake{body: body, md5: md5.New(), buf: chunks.Get().(*[chunkBytes]byte)}
	if err := in.next(); err != nil {
		in.close()
		return nil, err
	}
	return in, nil
}

func (in *intake) close() { chunks.Put(in.buf) }

// next does not use io.ReadFull, which drops an error that comes with the last bytes.
func (in *intake) next() error {
	filled := 0
	for filled < chunkBytes && !in.ended {
		n, err := in.body.Reader.Read(in.buf[filled:])
		filled += n
		in.ended = errors.Is(err, io.EOF)
		if err != nil && !in.ended {
			return err
		}
	}
	in.chunk = in.buf[:filled]
	in.total += int64(filled)
	if in.total > in.body.Size || in.ended && in.total < in.body.Size {
		return ErrBodyLength
	}
	in.md5.Write(in.chunk)
	return nil
}

// writeTo writes the whole body at off, and never more than its announced size.
func (in *intake) writeTo(b *Bucket, f *client.File, off uint64) error {
	for {
		if _, err := b.c.Client.Write(b.c.K, f, in.chunk, off, client.WriteFlags{}); err != nil || in.ended {
			return err
		}
		off += uint64(len(in.chunk))
		if err := in.next(); err != nil {
			return err
		}
		if err := b.stillWanted(); err != nil {
			return err
		}
	}
}

func (in *intake) etag() string { return hex.EncodeToString(in.md5.Sum(nil)) }

func (in *intake) checksum() Checksum {
	if in.body.Checksum == nil {
		return Checksum{}
	}
	return in.body.Checksum()
}
