package filetree

import (
	"bytes"
	"fmt"
	"strings"
)

// Data is the run-length encoded contents of a file. Equal contents have equal runs.
type Data []Run

// Run is a sequence of equal bytes.
type Run struct {
	Byte byte
	Len  int64
}

// Encode returns the runs of b.
func Encode(b []byte) Data { return Data(nil).extended(b) }

func (d Data) extended(b []byte) Data {
	for len(b) > 0 {
		n := runLength(b)
		if len(d) == 0 || d[len(d)-1].Byte != b[0] {
			d = append(d, Run{Byte: b[0]})
		}
		d[len(d)-1].Len += int64(n)
		b = b[n:]
	}
	return d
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
		b = append(b, bytes.Repeat([]byte{r.Byte}, int(r.Len))...)
	}
	return b
}

// String returns text such as "00*4000 1f*96".
func (d Data) String() string {
	text := make([]string, len(d))
	for i, r := range d {
		text[i] = fmt.Sprintf("%02x*%d", r.Byte, r.Len)
	}
	return strings.Join(text, " ")
}
