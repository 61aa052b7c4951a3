package inode

import (
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/chain"
)

// Set is some of a table's inodes. Adding and removing one needs its lock. An inode that leaves the
// cache leaves all sets.
type Set struct {
	bit     uint32
	count   atomic.Int64
	members [shards]shard[*Inode]
}

// NewSet is called while a client is put together.
func (t *Table) NewSet() *Set {
	s := &Set{bit: 1 << len(t.sets)}
	t.sets = append(t.sets, s)
	return s
}

// Len is the number of members.
func (s *Set) Len() int { return int(s.count.Load()) }

// Has needs no lock.
func (s *Set) Has(in *Inode) bool { return in.sets.Load()&s.bit != 0 }

// Add makes in a member.
func (s *Set) Add(in *Inode) {
	if !s.Has(in) {
		in.sets.Or(s.bit)
		s.count.Add(1)
		s.members[shardOf(in.Ino)].put(in, in)
	}
}

// Remove ends that.
func (s *Set) Remove(in *Inode) {
	if s.Has(in) {
		in.sets.And(^s.bit)
		s.count.Add(-1)
		s.members[shardOf(in.Ino)].remove(in)
	}
}

// Each yields the present members, each locked meanwhile.
func (s *Set) Each(o *op.Op) iter.Seq[*Inode] {
	return func(yield func(*Inode) bool) {
		for _, in := range s.Members() {
			mark := in.Lock(o)
			more := !s.Has(in) || yield(in)
			o.Unlock(mark)
			if !more {
				return
			}
		}
	}
}

// Members returns them without their locks.
func (s *Set) Members() (all []*Inode) {
	for i := 0; i < shards && s.Len() > 0; i++ {
		sh := &s.members[i]
		sh.mu.Lock()
		all = slices.AppendSeq(all, maps.Keys(sh.m))
		sh.mu.Unlock()
	}
	return all
}

// List orders inodes by their last use. An inode is in one list at most.
type List struct {
	OnlyUnused bool // Ref takes an inode out

	pushes, count atomic.Uint64
	mu            lock.Leaf
	inodes        chain.List[Inode, *Inode]
}

// Len is the number of inodes.
func (l *List) Len() int { return int(l.count.Load()) }

// Has reports whether in is in the list.
func (l *List) Has(in *Inode) bool { return in.list == l }

// Touch is Push, but leaves an inode in place that is among the newest quarter. So the inodes that
// are used most do not contend for the list.
func (l *List) Touch(in *Inode) {
	if in.list != l || l.pushes.Load()-in.listedAt > l.count.Load()/4 {
		l.Push(in)
	}
}

// Push makes in the newest.
func (l *List) Push(in *Inode) {
	if in.list != l {
		in.unlist()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if in.list == l {
		l.inodes.Remove(in)
	}
	l.inodes.Add(in)
	l.count.Store(uint64(l.inodes.Len()))
	in.list, in.listedAt = l, l.pushes.Add(1)
}

// Remove takes in out, if it is in the list.
func (l *List) Remove(in *Inode) {
	if in.list == l {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.inodes.Remove(in)
		l.count.Store(uint64(l.inodes.Len()))
		in.list = nil
	}
}

func (in *Inode) unlist() {
	if in.list != nil {
		in.list.Remove(in)
	}
}

// Evict calls drop with the oldest of a few inodes whose lock is free, and reports whether it did.
func (l *List) Evict(drop func(*Inode)) bool {
	l.mu.Lock()
	for in, tries := l.inodes.First(), 0; in != nil && tries < 8; in, tries = in.Next(), tries+1 {
		dropped := in.Try(func() {
			l.mu.Unlock()
			drop(in)
		})
		if dropped {
			return true
		}
	}
	l.mu.Unlock()
	return false
}

// All yields the inodes to an exclusive operation, oldest first. It may move or remove each.
func (l *List) All(yield func(*Inode) bool) {
	for in, left := l.inodes.First(), l.Len(); in != nil && left > 0; left-- {
		next := in.Next()
		if !yield(in) {
			return
		}
		in = next
	}
}
