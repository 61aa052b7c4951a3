package inlinestate

// Candidate is all that decides whether a flush makes a file with buffered data inline (I1).
type Candidate struct {
	Size    uint64
	Limit   uint32 // see File.Limit
	Sparse  bool
	Deleted bool

	// HasCaps: Fw, Fb and Fc are usable, Fc is not being revoked, and the session is open.
	HasCaps bool
	// SizeFlushable: the size is dirty, and the rank would accept a flush now.
	SizeFlushable bool

	OpenForWriting bool
	Syncing        bool // the flush is for an fsync
	// MayBeMapped: the file is open for reading and writing, or the kernel may have dirty pages.
	MayBeMapped bool
	// Changing: a write or a truncation is in progress, or waits for caps.
	Changing bool
}

// GoesInline decides. The data travels with the size, in a flush that gives up Fw. So the file must
// look finished, and must have no mapping, which could be written back without Fw.
func (c Candidate) GoesInline() bool {
	fits := c.Size <= uint64(c.Limit) && !c.Sparse && !c.Deleted
	mayFlush := c.HasCaps && c.SizeFlushable
	finished := (!c.OpenForWriting || c.Syncing) && !c.Changing
	return fits && mayFlush && finished && !c.MayBeMapped
}
