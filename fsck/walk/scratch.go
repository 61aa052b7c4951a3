package walk

import (
	"context"
	"errors"
	"io"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
)

// Each of the two sorters gets an eighth of the memory limit, and the model half (fsck.ErrMemory).
// The rest is for the replies of the OSDs and for the garbage collector.
const (
	defaultSortBytes = 16 << 20 // without a limit
	maxSortBytes     = 64 << 20 // longer runs save no pass
	spoolBytes       = 256 << 10
)

// scratch is the temporary files of one reading.
type scratch struct {
	space *extsort.Space
	open  []io.Closer
}

func (s *scratch) spool() *extsort.Spool { return extsort.NewSpool(spoolBytes, s.space) }

func (s *scratch) forSieve(ctx context.Context, memory int64, prog Progress) fsck.Scratch {
	size := defaultSortBytes
	if memory > 0 {
		size = int(min(memory/8, maxSortBytes))
	}
	byDir, byInode, dirs := extsort.New(size, s.space), extsort.New(size, s.space), extsort.NewTable(spoolBytes, s.space)
	s.open = append(s.open, byDir, byInode, dirs)
	return fsck.Scratch{
		ByDirectory: watchedSorter{byDir, ctx, prog, "checking directories"},
		ByInode:     watchedSorter{byInode, ctx, prog, "checking inodes"},
		Directories: dirs,
	}
}

func (s *scratch) close() (err error) {
	for _, c := range s.open {
		err = errors.Join(err, c.Close())
	}
	return err
}

// watchedSorter reports progress while it is drained, and stops when ctx ends.
type watchedSorter struct {
	*extsort.Sorter
	ctx  context.Context
	prog Progress
	what string
}

// Drain implements fsck.Sorter.
func (s watchedSorter) Drain(fn func(uint64, []byte) error) error {
	done := 0
	return s.Sorter.Drain(func(key uint64, value []byte) error {
		if done++; done%1024 == 1 || done == s.Len() {
			if err := s.ctx.Err(); err != nil {
				return err
			}
			s.prog(s.what, done, s.Len())
		}
		return fn(key, value)
	})
}
