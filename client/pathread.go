package client

import (
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/pathread"
)

// PathRead is the argument of ReadPath.
type PathRead = pathread.Request

// ErrDeclined says that ReadPath leaves a file to Lookup, Open and Read.
var ErrDeclined = pathread.ErrDeclined

// ReadPath looks a file up, checks the caller's rights and reads a range, without the kernel. The caller
// must not change the result.
func (c *Client) ReadPath(k *Caller, r *PathRead) (data []byte, _ error) {
	for _, resource := range [...]pace.Resource{pace.Ops, pace.Bytes} {
		if err := c.pacer.Admit(k, resource); err != nil {
			return nil, err
		}
	}
	defer func() { c.pacer.Charge(pace.UserOf(k), pace.Bytes, len(data)) }()
	o := c.env.Begin(k)
	defer o.End()
	return (&pathread.Reader{Names: c.names, Snaps: c.snaps, Samples: c.samples}).Read(o, r)
}
