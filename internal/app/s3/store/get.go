package store

import (
	"errors"
	"io"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// ErrShrunk ends a read of a file that was truncated after it was opened.
var ErrShrunk = errors.New("the file was truncated while it was read")

// ErrSourceChanged ends a copy whose metadata might not describe its data.
var ErrSourceChanged = errors.New("the file was changed while it was copied")

// Reader is an open object. An upload that replaces the object does not disturb it.
type Reader struct {
	Object
	b    *Bucket
	file *client.File // nil for a directory
}

// Get opens an object. The reader must be closed before the bucket.
func (b *Bucket) Get(keyText string) (*Reader, error) {
	r := &Reader{b: b}
	err := retry(func() error {
		n, err := b.resolve(keyText)
		if err != nil {
			return err
		}
		denied := b.c.May(n.Ino, perm.Read)
		if denied == nil && n.Type == syscall.S_IFREG { // first, since it makes writers store what they have buffered
			if r.file, err = b.open(n.Ino, syscall.O_RDONLY); err != nil {
				return err
			}
		}
		if r.Object, err = b.describe(keyText, n); err != nil {
			r.Close()
			return err
		}
		return denied
	})
	if err != nil {
		return nil, err
	}
	if r.file != nil {
		b.c.Accessed(r.file.Ino())
	}
	return r, nil
}

func (b *Bucket) open(ino wire.Ino, flags uint32) (*client.File, error) {
	f, err := b.c.Client.Open(b.c.K, ino, flags, false)
	if err == nil {
		f.Direct = true // there is no page cache
	}
	return f, err
}

// ReadAt reads the object, up to the size that it had when it was opened.
func (r *Reader) ReadAt(p []byte, off int64) (total int, err error) {
	wanted := p[:max(0, min(int64(len(p)), r.Size-off))]
	for total < len(wanted) {
		piece := wanted[total:min(len(wanted), total+chunkBytes)]
		n, err := r.b.c.Client.ReadInto(r.b.c.K, r.file, piece, uint64(off)+uint64(total))
		total += n
		if err != nil {
			return total, err
		}
		if n < len(piece) {
			return total, ErrShrunk
		}
	}
	if total < len(p) {
		return total, io.EOF
	}
	return total, nil
}

// checkMetaHolds follows a copy of the object.
func (r *Reader) checkMetaHolds() error {
	if r.file == nil || len(r.Headers)+len(r.User) == 0 {
		return nil
	}
	d, err := r.b.c.Client.Describe(r.b.c.K, r.file.Ino())
	if err == nil && contentsOf(d) != r.contents {
		return ErrSourceChanged
	}
	return err
}

// Close releases the file.
func (r *Reader) Close() {
	if r.file != nil {
		r.b.c.Client.Release(r.file)
		r.file = nil
	}
}
