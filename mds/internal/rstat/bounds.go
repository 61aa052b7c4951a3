package rstat

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// boundSearch takes the rdlock of inest on some directories, with a replica on each rank that has a
// subtree directly below. It repeats that for subtrees that migrate meanwhile.
type boundSearch struct {
	*Task
	dirs    []wire.Ino // sorted
	version uint64     // of the subtree table when it was last scanned
	todo    []*subtree.Row
	found   map[wire.Ino][]*subtree.Row // by directory; nil once they are being gathered
}

func gatherSubtrees(dirs []wire.Ino) step {
	return func(t *Task) func() bool {
		b := &boundSearch{Task: t, dirs: slices.Compact(slices.Sorted(slices.Values(dirs)))}
		t.awaits = func() []wire.Rank { return t.s.locks.Awaits(dirs[0]) }
		b.scan()
		return b.run
	}
}

func (b *boundSearch) run() bool {
	for {
		switch {
		case len(b.todo) > 0 && b.waits < maxWalks:
			row := b.todo[0]
			b.todo = b.todo[1:]
			b.walk(row, row.Parent, b.wait())
		case b.waits > 0:
			return false
		case b.found != nil:
			b.gather()
		case b.version != b.s.d.Subtrees.Version():
			b.scan()
		default:
			return true
		}
	}
}

// scan queues the new rows whose dentries are here.
func (b *boundSearch) scan() {
	table := b.s.d.Subtrees
	for _, row := range table.All {
		if row.Version() > b.version && (row.Named || table.Apart(row)) {
			b.todo = append(b.todo, row)
		}
	}
	slices.SortFunc(b.todo, func(x, y *subtree.Row) int { return cmp.Compare(x.Ino, y.Ino) })
	b.version, b.found = table.Version(), map[wire.Ino][]*subtree.Row{}
}

// walk files a row under the directory that it lies below, if any. It reads uncached ancestors
// instead of guessing: a gather of a subtree that is not below could come back here and deadlock.
func (b *boundSearch) walk(row *subtree.Row, ino wire.Ino, done func()) {
	for {
		_, wanted := slices.BinarySearch(b.dirs, ino)
		if wanted {
			b.found[ino] = append(b.found[ino], row)
		}
		if wanted || ino < wire.FirstFreeIno {
			done()
			return
		}
		in := b.s.d.Cache.Inode(ino)
		if in == nil || in.Primary() == nil {
			break
		}
		ino = in.Parent().Ino()
	}
	b.s.d.Open(ino, func(in *cache.Inode) {
		if in == nil || in.Primary() == nil {
			done() // it is migrating, so the row will change
		} else {
			b.walk(row, ino, done)
		}
	})
}

func (b *boundSearch) gather() {
	for i, dir := range b.dirs {
		if i > 0 && len(b.found[dir]) == 0 {
			continue // any gather absorbs all local deltas
		}
		roots, done := map[wire.Rank][]wire.Ino{}, b.wait()
		for _, row := range b.found[dir] {
			switch {
			case b.s.d.Subtrees.Get(row.Ino) != row: // the next scan finds its successor
			case row.State == record.Exported:
				roots[row.Rank] = append(roots[row.Rank], row.Ino)
			default:
				row.Wait(b.wait())
			}
		}
		b.s.Hooks.Gather(dir, roots, b.deadline.At(), func() {
			done()
			b.advance()
		})
	}
	b.found = nil
}
