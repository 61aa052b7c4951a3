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
	todo    []*ascent
	under   map[wire.Ino]wire.Ino       // for the ancestors passed so far: one of dirs, or 0
	found   map[wire.Ino][]*subtree.Row // by directory; nil once they are being gathered
}

// ascent walks upwards from a row.
type ascent struct {
	row  *subtree.Row
	path []wire.Ino // it begins with the row's parent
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
	for turn := b.s.d.Env.Turn(); ; {
		switch {
		case len(b.todo) > 0 && b.waits < maxWalks:
			if !turn.Next() {
				return false
			}
			b.climb()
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
		b.s.d.Env.Work(1)
		if row.Version() > b.version && (row.Named || table.Apart(row)) {
			b.todo = append(b.todo, &ascent{row, []wire.Ino{row.Parent}})
		}
	}
	slices.SortFunc(b.todo, func(x, y *ascent) int { return cmp.Compare(y.row.Ino, x.row.Ino) })
	b.under = map[wire.Ino]wire.Ino{}
	for _, dir := range b.dirs {
		b.under[dir] = dir
	}
	b.version, b.found = table.Version(), map[wire.Ino][]*subtree.Row{}
}

// climb takes the last ascent up by one directory, or files its row under the directory that it lies
// below, if any. It reads uncached ancestors instead of guessing: a gather of a subtree that is not
// below could come back here and deadlock.
func (b *boundSearch) climb() {
	last := len(b.todo) - 1
	a := b.todo[last]
	ino := a.path[len(a.path)-1]
	dir, known := b.under[ino]
	ends := known || ino < wire.FirstFreeIno
	if in := b.s.d.Cache.Inode(ino); !ends && in != nil && in.Primary() != nil {
		a.path = append(a.path, in.Parent().Ino())
		return
	}
	b.todo = b.todo[:last]
	if ends {
		for _, passed := range a.path {
			b.under[passed] = dir
		}
		if dir != 0 {
			b.found[dir] = append(b.found[dir], a.row)
		}
		return
	}
	done := b.wait()
	b.s.d.Open(ino, func(in *cache.Inode) {
		done()
		if in != nil && in.Primary() != nil { // else it is migrating, so the row will change
			a.path = append(a.path, in.Parent().Ino())
			b.todo = append(b.todo, a)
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
		gather := b.s.locks.Peek
		if b.exact {
			gather = b.s.Hooks.Gather
		}
		gather(dir, roots, b.deadline.At(), func() {
			done()
			b.advance()
		})
	}
	b.found = nil
}
