package fsbench

import "golang.org/x/sys/unix"

// scan reads the start of the large file in small blocks as a database does, and times the last pass.
func (b *bench) scan(flags, passes int) (res result, err error) {
	fd, err := open(b.a+"/seq", flags)
	if err != nil {
		return res, err
	}
	defer closeInto(&err, fd)
	buf, blocks := make([]byte, smallBlock), int(min(b.seqBytes, 16<<20)/smallBlock)
	for ; passes > 0 && err == nil; passes-- {
		res, err = b.measure(1, func(w *worker) error {
			return w.repeat(blocks, func(i int) error { return pread(fd, buf, int64(i)*smallBlock) })
		})
	}
	return res, err
}

func (b *bench) rereadReadOnly() (result, error)  { return b.scan(unix.O_RDONLY, 2) }
func (b *bench) rereadReadWrite() (result, error) { return b.scan(unix.O_RDWR, 2) }

// scanAppendable uses a handle for which Capstan bypasses the page cache.
func (b *bench) scanAppendable() (result, error) { return b.scan(unix.O_RDWR|unix.O_APPEND, 1) }
