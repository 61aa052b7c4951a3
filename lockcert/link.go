package lockcert

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
)

// The coordinator and a remote agent exchange gob streams, as marked lines of base64. So the streams
// survive what launch commands do: login banners, line buffers, line prefixes and terminals.
const (
	toAgent   = "lockcert<"
	fromAgent = "lockcert>"

	// A line must fit a terminal's buffer and one atomic write to a pipe, 4096 bytes each.
	lineDataBytes = 720
	maxLineBytes  = 64 << 10
)

type lineWriter struct {
	w    io.Writer
	mark string
}

func (l lineWriter) Write(data []byte) (n int, err error) {
	for chunk := range slices.Chunk(data, lineDataBytes) {
		line := append(base64.StdEncoding.AppendEncode([]byte(l.mark), chunk), '\n')
		if _, err := l.w.Write(line); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

// lineReader reads what a lineWriter wrote, and copies other text to noise.
type lineReader struct {
	r     *bufio.Reader
	mark  []byte
	noise io.Writer
	data  []byte
}

func newLineReader(r io.Reader, mark string, noise io.Writer) *lineReader {
	return &lineReader{r: bufio.NewReaderSize(r, maxLineBytes), mark: []byte(mark), noise: noise}
}

func (l *lineReader) Read(p []byte) (int, error) {
	for len(l.data) == 0 {
		line, err := l.r.ReadSlice('\n')
		_, text, marked := bytes.Cut(line, l.mark)
		if marked && err == nil {
			if l.data, err = base64.StdEncoding.AppendDecode(nil, text); err != nil { // it skips \r and \n
				return 0, fmt.Errorf("a garbled line: %w", err)
			}
			continue
		}
		if _, err := l.noise.Write(line); err != nil {
			return 0, err
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return 0, err
		}
	}
	n := copy(p, l.data)
	l.data = l.data[n:]
	return n, nil
}
