package subtree

import (
	"cmp"
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Place is where an inode is, as far as this rank can tell.
type Place struct {
	Inode     *cache.Inode // if it is here
	Rank      wire.Rank    // otherwise its authority; NoRank: it does not exist, or is undecided
	Undecided *Row         // it is in this subtree, whose import has no outcome yet
}

// Locator finds inodes by number (4.15). An inode belongs to the rank of the nearest subtree root
// above it. The index leads there: an export flushes the subtree's index entries first, and the
// exporter keeps its row until the importer has indexed the root. So an outdated entry still leads
// to the right rank. An inode without an entry has never left the rank that allocated its number.
type Locator struct {
	Env      *env.Env
	Subtrees *Table
	Cache    *cache.Cache
	Index    *inonum.Index
	Frags    *dirfrag.Fragmenter

	sought  map[wire.Ino]*sought
	passing map[wire.Ino]record.Location // the index entries that searches are following
}

// Open reads an inode of this rank and its ancestors. done gets nil if it is not here.
func (l *Locator) Open(ino wire.Ino, done func(*cache.Inode)) {
	l.Locate(ino, func(p Place) { done(p.Inode) })
}

// Locate is Open for an inode of any rank.
func (l *Locator) Locate(ino wire.Ino, done func(Place)) { l.walk(ino, nil, done) }

// cachedOr returns the cached inode or else the given rank, unless that is this one.
func (l *Locator) cachedOr(ino wire.Ino, rank wire.Rank) Place {
	if in := l.Cache.Inode(ino); in != nil && !in.IsStub() {
		return Place{Inode: in}
	}
	if rank == l.Env.Rank {
		rank = wire.NoRank
	}
	return Place{Rank: rank}
}

// walk follows one index entry. Outdated entries can form a cycle for a while, and a tree can be of
// any depth, so a long walk ends only if it meets mark again (Brent's algorithm).
func (l *Locator) walk(ino wire.Ino, s *search, done func(Place)) {
	here := func() { done(l.cachedOr(ino, wire.NoRank)) }
	switch m := l.Subtrees.Get(ino); {
	case l.cachedOr(ino, wire.NoRank).Inode != nil, s != nil && s.depth > 4096 && ino == s.mark:
		here()
	case ino < wire.FirstFreeIno:
		done(l.cachedOr(ino, ino.SystemRank()))
	case m.Is(record.Exported):
		done(Place{Rank: m.Rank})
	case m.Is(record.Importing):
		done(Place{Rank: wire.NoRank, Undecided: m})
	case m.Is(record.Imported):
		l.Cache.OpenIn(l.Cache.LinksDir(ino), ino, cache.StrayName(ino), here)
	default:
		if s == nil {
			s = &search{}
		}
		if s.depth&(s.depth-1) == 0 {
			s.mark = ino
		}
		if done = l.share(s, ino, done); done == nil {
			return
		}
		l.lookUp(ino, func(location []byte) {
			var rec record.Location
			if location == nil || wire.Unmarshal(location, &rec) != nil {
				done(l.cachedOr(ino, l.Env.Allocator(ino)))
				return
			}
			s.depth++
			done = l.pass(ino, rec, done)
			l.walk(rec.Dir, s, func(p Place) {
				switch {
				case p.Inode == nil:
					done(p)
				case !p.Inode.IsDir():
					done(Place{Rank: wire.NoRank})
				default:
					l.WhenNamed(p.Inode, rec.Name, func(d *cache.Dir) { l.Cache.OpenIn(d, ino, rec.Name, here) })
				}
			})
		})
	}
}

// Indexed reports to done whether the index has an entry for ino.
func (l *Locator) Indexed(ino wire.Ino, done func(found bool)) {
	l.lookUp(ino, func(location []byte) { done(location != nil) })
}

// lookUp reads an index entry. It repeats a read that fails, which says nothing of the inode.
func (l *Locator) lookUp(ino wire.Ino, done func(location []byte)) {
	l.Index.Lookup(ino, func(e uint32, location []byte) {
		key := damage.Key{Ino: ino, Part: damage.Index}
		if e != 0 && e != objio.NotFound {
			l.Env.Damaged(key, fmt.Errorf("read the index entry of %v: errno %d", ino, e), func() { l.lookUp(ino, done) })
			return
		}
		l.Env.Damage.Clear(key)
		done(location)
	})
}

// WhenNamed reads the dirfrag that has or would have a name, and passes it to fn. If another rank
// has that fragment, fn gets the directory itself. dir may be a fragment, as in old index entries.
func (l *Locator) WhenNamed(dir *cache.Inode, name string, fn func(*cache.Dir)) {
	d, wait := l.Frags.DirFor(l.Cache.DirOf(dir).Whole(), name)
	if wait == nil {
		fn(cmp.Or(d, dir.Dir().Whole()))
		return
	}
	dir.Pin()
	wait(func() {
		l.Cache.Unpin(dir)
		l.WhenNamed(dir, name, fn)
	})
}

// OpenName is WhenNamed by inode number. fn gets nil if this rank has no such directory.
func (l *Locator) OpenName(dir wire.Ino, name string, fn func(*cache.Dir)) {
	l.Open(dir, func(in *cache.Inode) {
		if in == nil || !in.IsDir() {
			fn(nil)
			return
		}
		l.WhenNamed(in, name, fn)
	})
}

// InFrags looks for a name in the imported fragments of dir. fn gets nil if none has it.
func (l *Locator) InFrags(dir wire.Ino, name string, fn func(*cache.Dir)) {
	frags := l.Subtrees.ImportedFrags(dir)
	var next func(*cache.Dir)
	next = func(d *cache.Dir) {
		switch {
		case d.Has(name):
			fn(d)
		case len(frags) == 0:
			fn(nil)
		default:
			frag := frags[0]
			frags = frags[1:]
			l.OpenName(frag, name, next)
		}
	}
	next(nil)
}

// FragWith returns the imported fragment in which a name is cached, or nil.
func (l *Locator) FragWith(b *record.Backpointer) *cache.Inode {
	for _, ino := range l.Subtrees.ImportedFrags(b.Dir) {
		if in := l.Cache.Inode(ino); in != nil {
			if dn, _ := in.CachedName(b.Name); dn != nil && !dn.IsNull() {
				return in
			}
		}
	}
	return nil
}

// FileRank returns the rank to ask for a foreign file. Rank 0 finds those of stopped ranks.
func (l *Locator) FileRank(dn *cache.Dentry) wire.Rank {
	if !l.Env.Wanted(dn.FileRank()) {
		return 0
	}
	return dn.FileRank()
}

// pass remembers an index entry for FailsToLocate, until the returned function is called in place of done.
func (l *Locator) pass(ino wire.Ino, at record.Location, done func(Place)) func(Place) {
	if l.passing == nil {
		l.passing = map[wire.Ino]record.Location{}
	}
	l.passing[ino] = at
	return func(p Place) {
		delete(l.passing, ino)
		done(p)
	}
}

// FailsToLocate reports whether a search for an inode waits for an object that needs a repair.
func (l *Locator) FailsToLocate(ino wire.Ino) bool {
	if l.Env.Damage.Empty() {
		return false
	}
	for range len(l.passing) + 1 { // outdated entries may form a cycle
		if l.Env.Damage.FailsOn(wire.LinksDir(l.Env.Rank, int(ino%wire.SystemShards)), cache.StrayName(ino)) {
			return true
		}
		if l.Env.Damage.Has(ino, damage.Index) {
			return true
		}
		at, searching := l.passing[ino]
		if !searching {
			return false
		}
		if dir := l.cachedOr(at.Dir, wire.NoRank).Inode; dir != nil {
			return dir.Dir() != nil && l.Frags.FailsOn(dir.Dir().Whole(), at.Name)
		}
		ino = at.Dir
	}
	return false
}
