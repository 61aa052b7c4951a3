package inode

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

const shards = 64

// shardOf spreads numbers, which ranks hand out in runs.
func shardOf(ino wire.Ino) uint64 { return uint64(ino) * 0x9e3779b97f4a7c15 >> 58 }

type shard[K comparable] struct {
	mu lock.Leaf
	m  map[K]*Inode
	_  [48]byte // a cache line for each
}

func (s *shard[K]) get(key K) *Inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.m[key]
}

// put adds in unless the key is taken, and returns the key's inode.
func (s *shard[K]) put(key K, in *Inode) *Inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.m[key]; old != nil {
		return old
	}
	if s.m == nil {
		s.m = map[K]*Inode{}
	}
	s.m[key] = in
	return in
}

func (s *shard[K]) remove(key K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.m, key)
}

// Table has the cached inodes. Only an exclusive operation changes its plain fields.
type Table struct {
	Env         *op.Env
	Sessions    *session.Set
	Tickets     *ticket.Cache
	Snapshots   *snapio.Files
	Root        *Inode // of the mount
	WantedDelay int64
	Unused      func(*Inode) // is told when nothing may refer to an inode any more
	AfterLoss   func()       // is told when JustLost has a new member

	QuotaGen atomic.Uint32 // what was learned of quotas under an older one must be asked again
	Active   *Set          // ticks look at these: they have something to flush, or wanted caps to lower
	Timed    *Set          // directories of which the kernel may trust names
	JustLost *Set          // files that have lost changes while open for reading, until filelock has looked at them

	byIno    [shards]shard[wire.Ino]
	parts    shard[wire.Ino] // directories by the numbers of their parts
	count    atomic.Int64
	sets     []*Set
	dentries dentry.Cache

	checks      []func(*invariant.Report)
	checkCredit int // inodes that the next check may visit
}

// NewTable returns an empty one.
func NewTable(env *op.Env, sessions *session.Set) *Table {
	t := &Table{Env: env, Sessions: sessions, Unused: func(*Inode) {}, AfterLoss: func() {}}
	t.Active, t.Timed = t.NewSet(), t.NewSet()
	t.JustLost = t.NewSet()
	t.QuotaGen.Store(1)
	if invariant.Enabled() {
		env.CheckAtUnlock(t.enforce)
	}
	return t
}

// Len is the number of inodes.
func (t *Table) Len() int { return int(t.count.Load()) }

// Get returns an inode or nil. It does not lock it.
func (t *Table) Get(ino wire.Ino) *Inode { return t.byIno[shardOf(ino)].get(ino) }

// Directory is Get for a number that may be that of a part.
func (t *Table) Directory(ino wire.Ino) *Inode {
	if in := t.Get(ino); in != nil || ino == 0 {
		return in
	}
	return t.parts.get(ino)
}

// PartOf returns the directory that has a part with this number, or nil.
func (t *Table) PartOf(ino wire.Ino) *Inode {
	if in := t.Directory(ino); in != nil && in.Ino != ino {
		return in
	}
	return nil
}

// IndexParts follows a change of a directory's parts.
func (t *Table) IndexParts(dir *Inode) {
	for _, p := range dir.Dir.Parts {
		t.parts.put(p.Ino, dir)
	}
}

// Ensure is Get, but adds an empty inode if there is none.
func (t *Table) Ensure(ino wire.Ino) *Inode {
	if in := t.Get(ino); in != nil {
		return in
	}
	return t.add(t.newInode(ino))
}

func (t *Table) newInode(ino wire.Ino) *Inode {
	in := &Inode{Ino: ino, table: t, At: t.Sessions.With(0)}
	in.lock.Init()
	if invariant.Enabled() {
		in.lock.CheckAtUnlock(in.enforce)
	}
	return in
}

func (t *Table) add(in *Inode) *Inode {
	cached := t.byIno[shardOf(in.Ino)].put(in.Ino, in)
	if cached == in {
		t.count.Add(1)
	}
	return cached
}

// Blank returns a locked inode for Insert. It leaves no gap.
func (t *Table) Blank(o *op.Op) *Inode {
	in := t.newInode(0)
	in.Lock(o)
	return in
}

// Insert adds a Blank under a number, unless that is taken.
func (t *Table) Insert(in *Inode, ino wire.Ino) bool {
	in.Ino = ino
	return t.add(in) == in
}

// Lock returns an inode, locked, or nil.
func (t *Table) Lock(o *op.Op, ino wire.Ino) *Inode { return t.LockBy(o, t.Get, ino) }

// LockBy is Lock with Get, Directory or Ensure.
func (t *Table) LockBy(o *op.Op, find func(wire.Ino) *Inode, ino wire.Ino) *Inode {
	for ino != 0 {
		in := find(ino)
		if in == nil {
			break
		}
		if mark := in.Lock(o); in.removed {
			o.Unlock(mark)
			continue
		}
		return in
	}
	return nil
}

// Visit calls f with an inode locked, if it is cached.
func (t *Table) Visit(o *op.Op, ino wire.Ino, f func(*Inode)) {
	defer o.Unlock(o.Mark())
	if in := t.Lock(o, ino); in != nil {
		f(in)
	}
}

// Named returns an inode that the kernel has named in a request, locked and referenced.
func (t *Table) Named(o *op.Op, ino wire.Ino) (*Inode, error) {
	in := t.Lock(o, ino)
	if snapio.InSnapshot(ino) {
		return nil, syscall.EROFS // only calls that change something get here
	} else if in == nil {
		return nil, syscall.ESTALE
	}
	in.Kernel.Named()
	in.Unwanted = false
	in.Ref()
	return in, nil
}

// LockEntry is Inode.Entry with the inode that the name leads to, locked, if that is cached.
func (t *Table) LockEntry(o *op.Op, dir *Inode, name string) (in *Inode, ino wire.Ino, known bool) {
	for {
		gaps := o.Gaps()
		ino, known = dir.Entry(name)
		in = t.Lock(o, ino)
		if gaps == o.Gaps() {
			return in, ino, known
		}
	}
}

// All yields every inode to an exclusive operation.
func (t *Table) All(yield func(*Inode) bool) {
	for i := range t.byIno {
		for _, in := range t.byIno[i].m {
			if !yield(in) {
				return
			}
		}
	}
}

// Remove takes an inode out of the cache.
func (t *Table) Remove(in *Inode) {
	if in.removed {
		return
	}
	in.unlist()
	for _, s := range t.sets {
		s.Remove(in)
	}
	if state := t.Env.State; state != nil {
		state.Inodes.Remove(in.Saved)
		in.dropUnflushed(state)
		in.writers.Clear(in.writerMirror())
		in.Locks.Unmirror(in.LockMirror())
		in.Saved, in.attrsSet = nil, false
	}
	if in.Dir != nil {
		in.Dir.Names.Clear()
		for _, p := range in.Dir.Parts {
			t.parts.remove(p.Ino)
		}
	}
	t.Tickets.Forget(in.Ino)
	if in.Clone || in.Keep != nil {
		t.Snapshots.Forget(in.Ino)
	}
	in.removed = true
	t.count.Add(-1)
	t.byIno[shardOf(in.Ino)].remove(in.Ino) // last, since another inode may then take the number
}

// Removed reports whether in has left the cache.
func (in *Inode) Removed() bool { return in.removed }

// Parent returns the directory of the inode's Location, without its lock, or nil.
func (in *Inode) Parent() *Inode { return in.table.Get(in.Location().Parent) }

// Path is where in was last seen, for people. It needs no lock, and accepts nil.
func (in *Inode) Path() string {
	var names []string
	for ; in != nil && !in.IsRoot() && len(names) < 64; in = in.Parent() {
		name := in.Location().Name
		if name == "" {
			return fmt.Sprintf("?/%s (%v)", strings.Join(names, "/"), in.Ino)
		}
		names = slices.Insert(names, 0, name)
	}
	return "/" + strings.Join(names, "/")
}

// Ref keeps in cached until Unref.
func (in *Inode) Ref() {
	in.refs++
	if in.list != nil && in.list.OnlyUnused {
		in.unlist()
	}
}

// Unref ends a Ref.
func (in *Inode) Unref() {
	in.refs--
	in.Reconsider()
}

// Referenced reports whether a Ref is in force.
func (in *Inode) Referenced() bool { return in.refs > 0 }

// Reconsider follows a change after which in may leave the cache.
func (in *Inode) Reconsider() {
	if in.refs == 0 && !in.IsRoot() && !in.removed {
		in.table.Unused(in)
	}
}

// Activate adds in to Table.Active.
func (in *Inode) Activate() { in.table.Active.Add(in) }
