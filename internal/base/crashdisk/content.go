package crashdisk

import "bytes"

// pageBytes is a piece of a file. What was never written has no page: a store's files are sparse, and
// under the race detector every byte that is copied costs.
const pageBytes = 16 << 10

// content is what a file holds.
type content struct {
	size  int64
	pages [][]byte // nil: zeros
}

var zeros [pageBytes]byte

func (c *content) resize(size int64) {
	n := int((size + pageBytes - 1) / pageBytes)
	if size < c.size {
		c.pages = c.pages[:n]
		if at := size % pageBytes; at > 0 && c.pages[n-1] != nil {
			clear(c.pages[n-1][at:])
		}
	}
	c.pages = append(c.pages, make([][]byte, n-len(c.pages))...)
	c.size = size
}

func (c *content) put(off int64, p []byte) {
	if end := off + int64(len(p)); end > c.size {
		c.resize(end)
	}
	for len(p) > 0 {
		page := &c.pages[off/pageBytes]
		if *page == nil {
			*page = make([]byte, pageBytes)
		}
		n := copy((*page)[off%pageBytes:], p)
		off, p = off+int64(n), p[n:]
	}
}

// get fills p from off, as far as the file goes.
func (c *content) get(p []byte, off int64) (n int) {
	p = p[:max(0, min(int64(len(p)), c.size-off))]
	for n < len(p) {
		page := c.pages[off/pageBytes]
		if page == nil {
			page = zeros[:]
		}
		k := copy(p[n:], page[off%pageBytes:])
		n, off = n+k, off+int64(k)
	}
	return n
}

func (c *content) clone() content {
	d := content{c.size, make([][]byte, len(c.pages))}
	for i, p := range c.pages {
		d.pages[i] = bytes.Clone(p)
	}
	return d
}

// flat is all of it.
func (c *content) flat() []byte {
	b := make([]byte, c.size)
	for i, p := range c.pages {
		if p != nil {
			copy(b[i*pageBytes:], p)
		}
	}
	return b
}

func contentOf(b []byte) (c content) {
	c.resize(int64(len(b)))
	for off := 0; off < len(b); off += pageBytes {
		if p := b[off:min(off+pageBytes, len(b))]; !bytes.Equal(p, zeros[:len(p)]) {
			c.put(int64(off), p)
		}
	}
	return c
}
