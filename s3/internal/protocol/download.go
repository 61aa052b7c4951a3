package protocol

import (
	"context"
	"io"
	"sync"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// pieceBytes is the memory of one download.
const pieceBytes = 256 << 10

var pieces = sync.Pool{New: func() any { return new([pieceBytes]byte) }}

// download is the body of a response. It outlives the request's handler.
type download struct {
	be     *Backend
	bucket *store.Bucket // nil once it is closed
	reader *store.Reader

	buf      *[pieceBytes]byte
	unsent   []byte
	next, to int64
}

func (be *Backend) download(ctx context.Context, bucket, key, version string) (*download, error) {
	b, err := be.open(ctx, bucket)
	if err != nil {
		return nil, err
	}
	var reader *store.Reader
	if err = checkVersion(version); err == nil {
		reader, err = b.Get(key)
	}
	if err != nil {
		b.Close()
		return nil, err
	}
	return &download{be: be, bucket: b, reader: reader, buf: pieces.Get().(*[pieceBytes]byte)}, nil
}

// begin reads the first piece, while a failure can still be the response.
func (d *download) begin(offset, length int64) error {
	d.next, d.to = offset, offset+length
	return d.fill()
}

func (d *download) fill() error {
	d.unsent = d.buf[:min(pieceBytes, d.to-d.next)]
	n, err := d.reader.ReadAt(d.unsent, d.next)
	d.unsent = d.unsent[:n]
	d.next += int64(n)
	return err
}

// piece returns what is to be sent next, or io.EOF. After any other error the client gets a short body.
func (d *download) piece() ([]byte, error) {
	if len(d.unsent) > 0 {
		return d.unsent, nil
	}
	if d.next == d.to {
		return nil, io.EOF
	}
	if err := d.fill(); err != nil {
		d.be.log.Warn().Err(err).Str("key", d.reader.Key).Msg("ending a download early")
		return nil, err
	}
	return d.unsent, nil
}

func (d *download) advance(n int) {
	d.unsent = d.unsent[n:]
	d.be.Meter.sent.Add(uint64(n))
}

func (d *download) Read(p []byte) (int, error) {
	piece, err := d.piece()
	n := copy(p, piece)
	d.advance(n)
	return n, err
}

// WriteTo spares the server a copy through its own small buffer.
func (d *download) WriteTo(w io.Writer) (total int64, _ error) {
	for len(d.unsent) > 0 || d.next < d.to {
		piece, err := d.piece()
		if err != nil {
			return total, err
		}
		n, err := w.Write(piece)
		d.advance(n)
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

func (d *download) Close() error {
	d.release()
	return nil
}

func (d *download) release() {
	if d.bucket == nil {
		return
	}
	d.reader.Close()
	d.bucket.Close()
	pieces.Put(d.buf)
	d.bucket, d.buf, d.unsent, d.next = nil, nil, nil, d.to
}
