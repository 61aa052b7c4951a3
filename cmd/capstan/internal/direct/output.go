package direct

import (
	"bytes"
	"io"
	"sync"
)

// Output passes a command's output through Mount.Shown. It does so line by line, since a write may end
// within a path.
type Output struct {
	mount *Mount
	to    io.Writer

	mu      sync.Mutex
	pending []byte
}

// Output returns a writer that needs a Flush at its end.
func (m *Mount) Output(to io.Writer) *Output { return &Output{mount: m, to: to} }

func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pending = append(o.pending, p...)
	if err := o.pass(bytes.LastIndexAny(o.pending, "\n\r\x00") + 1); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes an unfinished last line.
func (o *Output) Flush() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.pass(len(o.pending))
}

func (o *Output) pass(n int) error {
	if n == 0 {
		return nil
	}
	_, err := io.WriteString(o.to, o.mount.Shown(string(o.pending[:n])))
	o.pending = append(o.pending[:0], o.pending[n:]...)
	return err
}
