package client

import (
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Read reads n bytes at off for a read() that bypasses the kernel's pages. Without a Pager, it reads
// for the page cache if the handle is not direct.
func (c *Client) Read(k *Caller, f *File, off uint64, n int) ([]byte, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	if f.Direct && f.in.mapping.mayBeDirty() && c.cachePolicy() == CacheMappable || c.pages.pager != nil && f.in.oldPages {
		c.dropPagesBriefly(f.in, byteRange{off, off + uint64(n)}) // mappings then agree with the read
	}
	return c.readLocked(k, f, off, n, c.pages.pager == nil && !f.Direct)
}

// ReadPage is Read for the kernel's page cache, whatever the handle: a page fault of a direct
// handle's mapping is one too. Paged must follow.
func (c *Client) ReadPage(k *Caller, f *File, off uint64, n int) ([]byte, error) {
	in := f.in
	c.mu.Lock()
	in.paging.all++
	turn := in.teaching.begun
	b, err := c.readPages(k, f, off, n)
	c.unlockFlush()
	c.notePages(in, off, b)
	if err != nil || len(b) == n {
		return b, err
	}
	// The kernel takes where the answer ends for the end of the file, but for one that was asked for
	// before it heard of another end (S3). So who finds nothing lets those go first who find the end.
	c.mu.Lock()
	defer c.unlockFlush()
	if len(b) == 0 {
		in.paging.empty++
		defer func() { in.paging.empty-- }()
		for in.paging.all > in.paging.empty {
			k.why = reason{kind: waitObjects, ino: in.ino}
			if err := c.await(k, in.paging.fewer.wait()); err != nil {
				return nil, err
			}
		}
	}
	if end := off + uint64(len(b)); turn == in.teaching.begun {
		if end < in.most && !slices.Contains(in.paging.learn, k.PID) {
			in.paging.learn = append(in.paging.learn, k.PID)
		}
		in.kernelSize.unknown = in.kernelSize.unknown || end < in.most // the kernel may ignore the end
		in.most = end
	}
	return b, nil
}

// Paged says that the kernel has the answer to a ReadPage.
func (c *Client) Paged(f *File) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f.in.paging.all--
	f.in.paging.fewer.wake()
}

// paging counts READs for the page cache that are not answered.
type paging struct {
	all, empty int // … that find nothing
	fewer      event
	learn      []uint32 // threads that were answered that the file is shorter
	waits      bool     // somebody waits for such threads
	revoking   bool     // a revoke waits for the pages

	blocked []byteRange // of those that wait for Fr
}

// read: a READ for the page cache does not wait for Fc (B3): without Fc its pages are marked
// as of unknown age, and the next GETATTR sees to it that they go. A direct read may wait,
// and does, for Fr.
func (c *Client) read(k *Caller, f *File, off uint64, n int, page bool) ([]byte, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	return c.readLocked(k, f, off, n, page)
}

// readLocked reads again if an eviction has failed the read.
func (c *Client) readLocked(k *Caller, f *File, off uint64, n int, page bool) ([]byte, error) {
	for {
		if f.in.stranded() != nil {
			if err := c.awaitReclaim(k); err != nil {
				return nil, err
			}
		}
		gen := c.gen
		out, err := c.readOnce(k, f, off, n, page)
		if c.noteFence(gen, err); gen == c.gen || !errors.Is(err, ErrObject) {
			f.in.countRead(k, len(out))
			return out, err
		}
	}
}

func (c *Client) readOnce(k *Caller, f *File, off uint64, n int, page bool) ([]byte, error) {
	in := f.in
	if f.gen < in.lostGen {
		return nil, ErrLost
	}
	if !in.isReg() || in.layout.ObjectSize == 0 {
		return nil, syscall.EINVAL
	}
	in.lastRd = c.now()
	if in.cap.told == 0 {
		c.dirty[in] = struct{}{} // a tick tells the rank what it wants
	}
	if !page {
		if err := c.needUnless(k, in, f, caps.FileRd, byteRange{off, off + uint64(n)}, false, nil); err != nil {
			return nil, err
		}
	} else {
		c.notePageFill(in)
	}
	if out, inline, err := c.readInline(k, f, off, n); inline || err != nil {
		return out, err
	}
	counted := in.cap.issued.Has(caps.FileRd) && in.usable()
	if counted {
		in.nrd++
		defer func() {
			if in.nrd--; in.nrd == 0 {
				in.changed.wake()
			}
		}()
	}
	for {
		exact := c.mayAttr(in, wire.MaskFile) != NoRight
		size := in.attr.Size
		if exact {
			if off >= size {
				return nil, nil
			}
			n = int(min(uint64(n), size-off))
			if out, err := c.readCached(k, f, byteRange{off, off + uint64(n)}, page); out != nil || err != nil {
				return out, err
			}
		}
		out, end, err := c.fill(k, in, off, uint64(n), exact)
		if err != nil || exact {
			return out, err
		}
		// Somebody else may have made the file longer than we know: bytes that are there count,
		// and before a direct read says that the file ends, the rank is asked.
		end = max(end, size)
		if !page && end < off+uint64(n) {
			if counted {
				in.nrd--
				in.changed.wake()
			}
			err := c.fetch(k, in, wire.MaskFile)
			if counted {
				in.nrd++
			}
			if err != nil {
				return nil, err
			}
		}
		if end < min(in.attr.Size, off+uint64(n)) {
			// It has grown since the bytes were read: those there now are not the zeros of then.
			continue
		}
		if end <= off {
			return nil, nil
		}
		return out[:min(uint64(n), end-off)], nil
	}
}

// fill returns n bytes at off: what is buffered, from the store what is not, and zeros where
// there is neither. end is where data ends, as far as that shows.
func (c *Client) fill(k *Caller, in *Inode, off, n uint64, exact bool) (out []byte, end uint64, err error) {
	mine, all := in.pieces(off, n)
	if all && len(mine) > 0 {
		out = make([]byte, n)
		lay(out, mine)
		return out, off + n, nil
	}
	spans := in.spans(off, n)
	o, barrier := c.objects, c.barrier
	c.unlockFlush()
	r := readAll(o, spans, barrier)
	k.why = reason{kind: waitObjects, ino: in.ino}
	err = c.sleep(k, r.done)
	c.mu.Lock()
	if err == nil {
		err = r.err
	}
	if err != nil {
		return nil, 0, err
	}
	// What was buffered at the start may have landed meanwhile, behind the store's read; what
	// has come since is newer.
	now, _ := in.pieces(off, n)
	out = join(spans, r.parts, n, len(mine)+len(now) > 0)
	end = off + r.dataEnd()
	for _, p := range [...]extents{mine, now} {
		lay(out, p)
		for i := range p {
			end = max(end, off+p[i].end())
		}
	}
	return out, end, nil
}
