package client

// FinishWriting is Fsync for a file that must take no more writes through f. If no other handle may
// write it, the client's death then leaves its times and TimeSeq as they are. The locks of f stay.
func (c *Client) FinishWriting(k *Caller, f *File) error {
	if f.snap != nil {
		return nil
	}
	o := c.on(k, f)
	defer o.End()
	return c.files.FinishWriting(o, f.h)
}
