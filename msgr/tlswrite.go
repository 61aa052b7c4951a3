package msgr

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
)

const (
	recordSize = 16 << 10     // plaintext in a full TLS record
	sealBytes  = readSize * 4 // plaintext encrypted for one system call
	// maxRecords bounds the buffered ciphertext. Only a peer that asks for key updates without end
	// reaches it.
	maxRecords = 2 * sealBytes
)

var (
	recordsPool   = sync.Pool{New: func() any { return new([]byte) }}
	plaintextPool = sync.Pool{New: func() any { return new([recordSize]byte) }}
)

// recordConn is the stream below a tls.Conn. crypto/tls writes each record with a blocking call of
// its own and cannot continue after a short write. After the handshake, records are therefore
// collected here and written by tlsWriter.
type recordConn struct {
	net.Conn
	in       io.Reader
	buffered bool

	mu  sync.Mutex // the reader also writes records: alerts and key updates
	out *[]byte
}

func (r *recordConn) Read(b []byte) (int, error) { return r.in.Read(b) }

func (r *recordConn) Write(b []byte) (int, error) {
	if !r.buffered {
		return r.Conn.Write(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.out == nil {
		r.out = recordsPool.Get().(*[]byte)
	}
	if len(*r.out) > maxRecords {
		return 0, errors.New("too many TLS control records")
	}
	*r.out = append(*r.out, b...)
	return len(b), nil
}

func (r *recordConn) take() *[]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.out
	r.out = nil
	return out
}

// tlsWriter encrypts segments in batches. Plaintext counts as written only when its whole batch is,
// so after a short write the caller offers the same bytes again, and the batch is continued.
type tlsWriter struct {
	conn    *tls.Conn
	records *recordConn
	socket  tryWriter

	batch  *[]byte   // ciphertext; nil: none is under way
	unsent [1][]byte // the end of batch
	sealed int       // bytes of plaintext in batch
}

// tryWrite writes what the socket takes of one batch.
func (w *tlsWriter) tryWrite(segs [][]byte) (int, error) {
	if err := w.seal(segs); err != nil || w.batch == nil {
		return 0, err
	}
	n, err := w.socket.tryWrite(w.unsent[:])
	return w.advance(n), err
}

// write writes one batch and waits for the socket.
func (w *tlsWriter) write(segs [][]byte) (int, error) {
	if err := w.seal(segs); err != nil || w.batch == nil {
		return 0, err
	}
	beforeSocketWrite()
	n, err := w.records.Conn.Write(w.unsent[0])
	return w.advance(n), err
}

// advance notes n bytes of ciphertext as written and returns the plaintext that this completes.
func (w *tlsWriter) advance(n int) int {
	if w.unsent[0] = w.unsent[0][n:]; len(w.unsent[0]) > 0 {
		return 0
	}
	*w.batch = (*w.batch)[:0]
	recordsPool.Put(w.batch)
	w.batch, w.unsent[0] = nil, nil
	return w.sealed
}

// seal encrypts the beginning of segs, unless a batch is under way. Short segments share a record.
func (w *tlsWriter) seal(segs [][]byte) error {
	if w.batch != nil {
		return nil
	}
	scratch := plaintextPool.Get().(*[recordSize]byte)
	defer plaintextPool.Put(scratch)
	short := scratch[:0]
	w.sealed = 0
	for i := 0; i < len(segs) && w.sealed < sealBytes; i++ {
		s := segs[i][:min(len(segs[i]), sealBytes-w.sealed)]
		w.sealed += len(s)
		if len(short)+len(s) > recordSize {
			if _, err := w.conn.Write(short); err != nil {
				return err
			}
			short = short[:0]
		}
		if len(s) < recordSize {
			short = append(short, s...)
		} else if _, err := w.conn.Write(s); err != nil {
			return err
		}
	}
	if _, err := w.conn.Write(short); err != nil {
		return err
	}
	if w.batch = w.records.take(); w.batch != nil {
		w.unsent[0] = *w.batch
	}
	return nil
}
