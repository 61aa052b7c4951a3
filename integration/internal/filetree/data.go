package filetree

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/mixed"
)

// Data is the run-length encoded contents of a file. Equal contents have equal runs.
type Data []Run

// Run is a sequence of equal bytes, or of the mixed content with that fill.
type Run struct {
	Kind mixed.Kind
	Byte byte
	Len  int64
}

// Encode returns the runs of b.
func Encode(b []byte) Data { return Data(nil).extended(b) }

// cellBytes are the aligned ranges in which mixed content is recognized. A file that has some must be
// encoded in pieces of whole cells.
const cellBytes = 64

func (d Data) extended(b []byte) Data {
	for off := d.Size(); len(b) > 0; {
		r := firstRun(b, off)
		if last := len(d) - 1; last >= 0 && d[last].Kind == r.Kind && d[last].Byte == r.Byte {
			d[last].Len += r.Len
		} else {
			d = append(d, r)
		}
		b, off = b[r.Len:], off+r.Len
	}
	return d
}

func firstRun(b []byte, off int64) Run {
	for kind := mixed.Text; kind < mixed.Kinds && off%cellBytes == 0 && len(b) >= cellBytes; kind++ {
		if fill, ok := kind.Match(b[:cellBytes], off); ok {
			return Run{Kind: kind, Byte: fill, Len: cellBytes}
		}
	}
	n := int64(runLength(b))
	if end := (off + n) / cellBytes * cellBytes; end > off { // the next cell may be mixed
		n = end - off
	}
	return Run{Byte: b[0], Len: n}
}

// runLength counts the bytes at the start of b that equal the first.
func runLength(b []byte) int {
	const stride = 512
	n := 1
	for n+stride <= len(b) && bytes.Equal(b[n:n+stride], b[n-1:n+stride-1]) {
		n += stride
	}
	for n < len(b) && b[n] == b[0] {
		n++
	}
	return n
}

// Size is the length of the file.
func (d Data) Size() (size int64) {
	for _, r := range d {
		size += r.Len
	}
	return size
}

// Bytes decodes the contents.
func (d Data) Bytes() []byte {
	b := make([]byte, 0, d.Size())
	for _, r := range d {
		b = append(b, r.Kind.Bytes(r.Byte, int64(len(b)), r.Len)...)
	}
	return b
}

// String returns text such as "00*4000 1f*96".
func (d Data) String() string {
	text := make([]string, len(d))
	for i, r := range d {
		text[i] = fmt.Sprintf("%02x*%d", r.Byte, r.Len)
		if r.Kind != mixed.Constant {
			text[i] += fmt.Sprintf("(content %d)", r.Kind)
		}
	}
	return strings.Join(text, " ")
}
