package walk

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// subtreeRounds bounds how often a walk returns to the journals for directories that were made or
// moved into the subtree meanwhile. Those that come later still are left out.
const subtreeRounds = 8

// subtree reads one directory and all below it, level by level, without listing a pool. It follows
// every name that an object or a journal has or had, so it reads at least the final subtree.
type subtree struct {
	*reading
	top       dentry
	journaled *extsort.Spool // by directory: the inode (8) and target (1) of journaled names

	// The reading's mutex guards these.
	seen        visited
	next        *extsort.Spool // by inode: its target
	done, total int
}

// target says what a name makes a walk read.
type target byte

const (
	targetObject target = 1 << iota // the directory's object
	targetLinks                     // the inode, in a links directory
)

func targetOf(rec *mds.DentryRecord) (t target) {
	if rec.Kind != mds.DentryNull && rec.Type == syscall.S_IFDIR {
		t = targetObject
	}
	if rec.Kind == mds.DentryRemote {
		t |= targetLinks
	}
	return t
}

// newSubtree finds the directory, and limits the reading's parameters to it.
func newSubtree(ctx context.Context, r *reading) (*subtree, error) {
	names, err := openNamespace(ctx, r.o, r.p)
	if err != nil {
		return nil, err
	}
	t := &subtree{reading: r, seen: visited{inoSet{}, inoSet{}}}
	if t.top, err = names.directory(ctx, r.path); err != nil {
		return nil, err
	}
	r.p.Scope = &fsck.Scope{Path: r.path, Top: t.top.ino, Parent: t.top.dir, Name: t.top.name, Covers: t.seen.has}
	return t, nil
}

func (t *subtree) read(ctx context.Context) (err error) {
	t.journaled, t.next = t.scratch.spool(), t.scratch.spool()
	defer func() { err = errors.Join(err, t.journaled.Close(), t.next.Close()) }()
	object := mds.DirObjectName(t.top.dir)
	pairs, err := t.meta.get(ctx, object, mds.DentryKey(t.top.name))
	if err != nil {
		return err
	}
	if err := errors.Join(t.visit(t.top.ino, t.top.target), t.takeDentries(ctx, object, page{pairs: pairs})); err != nil {
		return err
	}
	for round := 0; ; round++ {
		if err := t.journals.advance(ctx); err != nil {
			return err
		}
		if err := t.journals.drain(ctx, t.prog, t.takeEntry); err != nil {
			return err
		}
		if round == subtreeRounds && t.p.Live {
			return nil
		}
		before := t.done
		if err := t.descend(ctx); err != nil || t.done == before {
			return err
		}
	}
}

func (t *subtree) takeEntry(rank wire.Rank, e *mds.EntryRecord) error {
	for _, x := range e.Dentries {
		rec, err := mds.DecodeDentry(x.Rec) // the sieve reports an error
		if to := targetOf(&rec); err == nil && to != 0 {
			if err := t.journaled.Add(uint64(x.Dir), append(binary.LittleEndian.AppendUint64(nil, uint64(rec.Ino)), byte(to))); err != nil {
				t.fail(err)
			}
		}
	}
	return t.sieve.Entry(rank, e)
}

// visit queues those targets of an inode that were not queued before.
func (t *subtree) visit(ino wire.Ino, to target) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if to = t.seen.add(ino, to); to == 0 {
		return nil
	}
	if limit := t.p.MemoryBytes; limit > 0 && t.seen.objects.bytes()+t.seen.links.bytes() > limit/8 {
		return fmt.Errorf("%w of %d MiB", fsck.ErrMemory, limit>>20)
	}
	t.total++
	return t.next.Add(uint64(ino), []byte{byte(to)})
}

// descend reads all that the queue and the journaled names lead to.
func (t *subtree) descend(ctx context.Context) error {
	for {
		if t.next.Len() == 0 {
			err := t.journaled.Each(func(dir uint64, b []byte) error {
				if !t.seen.objects.has(wire.Ino(dir)) {
					return nil
				}
				return t.visit(wire.Ino(binary.LittleEndian.Uint64(b)), target(b[8]))
			})
			if err != nil || t.next.Len() == 0 {
				return err
			}
		}
		level := t.next
		t.next = t.scratch.spool()
		if err := errors.Join(inParallel(ctx, level.Drain, t.readInode), level.Close()); err != nil {
			return err
		}
	}
}

func (t *subtree) readInode(ctx context.Context, key uint64, value string) (err error) {
	ino, to := wire.Ino(key), target(value[0])
	if to&targetLinks != 0 {
		err = t.readLinked(ctx, ino)
	}
	if object := mds.DirObjectName(ino); to&targetObject != 0 && err == nil {
		err = t.meta.pages(ctx, object, func(p page) error { return t.takeDentries(ctx, object, p) })
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done++
	t.prog("reading directories", t.done, t.total)
	return err
}

// readLinked looks for an inode in the links directories of all ranks.
func (t *subtree) readLinked(ctx context.Context, ino wire.Ino) error {
	for _, of := range ranksOf(t.p) {
		object := mds.DirObjectName(wire.LinksDir(of.Rank, mds.ShardOf(ino)))
		pairs, err := t.meta.get(ctx, object, mds.DentryKey(mds.StrayName(ino)))
		if err := cmp.Or(err, t.takeDentries(ctx, object, page{pairs: pairs})); err != nil {
			return err
		}
	}
	return nil
}

// takeDentries queues what the dentries lead to, and reads the index entries of their inodes.
func (t *subtree) takeDentries(ctx context.Context, object string, p page) error {
	if err := t.takePage(object, p); err != nil {
		return err
	}
	keys := map[string][]string{} // by index object
	for _, kv := range p.pairs {
		rec, err := mds.DecodeDentry(kv.Val)
		if err != nil {
			continue // the check reports it
		}
		if err := t.visit(rec.Ino, targetOf(&rec)); err != nil {
			return err
		}
		if index := mds.IndexObjectName(rec.Ino); rec.Kind == mds.DentryHome {
			keys[index] = append(keys[index], mds.IndexKey(rec.Ino))
		}
	}
	for _, index := range slices.Sorted(maps.Keys(keys)) {
		pairs, err := t.meta.get(ctx, index, slices.Compact(slices.Sorted(slices.Values(keys[index])))...)
		if err := cmp.Or(err, t.takePage(index, page{pairs: pairs})); err != nil {
			return err
		}
	}
	return nil
}

// visited has the inodes of each target. A directory that has migrated may have names of both kinds.
type visited struct{ objects, links inoSet }

func (v visited) has(ino wire.Ino) bool { return v.objects.has(ino) || v.links.has(ino) }

// add returns those of the targets that are new.
func (v visited) add(ino wire.Ino, to target) (fresh target) {
	if to&targetObject != 0 && v.objects.add(ino) {
		fresh = targetObject
	}
	if to&targetLinks != 0 && v.links.add(ino) {
		fresh |= targetLinks
	}
	return fresh
}

// inoSet is a bitmap in pages. Ranks give out consecutive numbers, so it takes little more than a
// bit for each number between its members, and at most a page for each member.
type inoSet map[wire.Ino]*[inoPage / 64]uint64

const inoPage = 1024

func (s inoSet) has(ino wire.Ino) bool {
	page := s[ino/inoPage]
	return page != nil && page[ino%inoPage/64]&(1<<(ino%64)) != 0
}

// add reports whether ino is new.
func (s inoSet) add(ino wire.Ino) bool {
	if s.has(ino) {
		return false
	}
	if s[ino/inoPage] == nil {
		s[ino/inoPage] = new([inoPage / 64]uint64)
	}
	s[ino/inoPage][ino%inoPage/64] |= 1 << (ino % 64)
	return true
}

func (s inoSet) bytes() int64 { return int64(len(s)) * (inoPage/8 + 32) }
