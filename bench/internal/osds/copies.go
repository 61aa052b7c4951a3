package osds

import (
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// copies is the best that the disks themselves allow at replication 3: each write goes to as many local files,
// without network, log or checksums, and is over when it is durable in all. Like the OSDs, a file syncs once for all
// that has been written meanwhile.
type copies struct {
	raw // the first file; reads are its
	all []*synced
}

func newCopies(dirs []string) *copies {
	c := &copies{}
	for _, d := range dirs {
		c.all = append(c.all, &synced{raw: newRaw(d)})
	}
	c.raw = *c.all[0].raw
	return c
}

func (c *copies) name() string { return "synced files" }

func (c *copies) write(off int64, p []byte, _ bool) error {
	errs := make(chan error, len(c.all))
	for _, f := range c.all {
		go func() { errs <- f.write(off, p) }()
	}
	var first error
	for range c.all {
		if err := <-errs; first == nil {
			first = err
		}
	}
	return first
}

// synced is a file whose writes are durable.
type synced struct {
	*raw
	mu      sync.Mutex    // held by who syncs
	written atomic.Uint64 // writes that are over
	durable uint64        // those of them that a sync began behind
}

func (s *synced) write(off int64, p []byte) error {
	if err := s.raw.write(off, p, false); err != nil {
		return err
	}
	mine := s.written.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.durable >= mine {
		return nil
	}
	upTo := s.written.Load()
	if err := unix.Fdatasync(int(s.f.Fd())); err != nil {
		return err
	}
	s.durable = upTo
	return nil
}
