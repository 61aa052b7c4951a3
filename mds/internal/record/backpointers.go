package record

import (
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/wire"
)

// Backpointer names one remote dentry of an inode.
type Backpointer struct {
	Dir  wire.Ino
	Name string
}

// An inode's back-pointers are the first InlineBacks in Inode.Backs and the others in a backSet,
// so adding, removing and finding one takes constant time. A dirfrag object stores all of them as
// one list. The journal stores the inline ones and the edits (delta.go).
const (
	InlineBacks  = 8
	MaxBackBytes = 1 << 20 // bytes of one inode's back-pointers: its record is one omap value
)

// backSet is a set of back-pointers in order of insertion.
type backSet struct {
	nodes map[Backpointer]*backNode
	order chain.List[backNode, *backNode]
	bytes int
}

type backNode struct {
	Backpointer
	chain.Links[backNode]
}

func (b Backpointer) size() int { return 16 + len(b.Name) }

// add puts b at the end, also when it is a member already.
func (s *backSet) add(b Backpointer) {
	s.remove(b)
	if s.nodes == nil {
		s.nodes = map[Backpointer]*backNode{}
	}
	n := &backNode{Backpointer: b}
	s.nodes[b] = n
	s.order.Add(n)
	s.bytes += b.size()
}

func (s *backSet) remove(b Backpointer) {
	if n := s.nodes[b]; n != nil {
		delete(s.nodes, b)
		s.order.Remove(n)
		s.bytes -= b.size()
	}
}

func (s *backSet) all(yield func(Backpointer) bool) {
	for n := s.order.First(); n != nil; n = n.Next() {
		if !yield(n.Backpointer) {
			return
		}
	}
}

// AllBacks yields every back-pointer. The first is the one that the inode is charged to.
func (v *Inode) AllBacks() iter.Seq[Backpointer] {
	return func(yield func(Backpointer) bool) {
		for _, b := range v.Backs {
			if !yield(b) {
				return
			}
		}
		if l := v.large(); l != nil {
			l.backs.all(yield)
		}
	}
}

func (v *Inode) putBacks(b []byte) []byte {
	b = putArray(b, len(v.Backs)+v.spilledBacks())
	for back := range v.AllBacks() {
		b = back.put(b)
	}
	return b
}

func (b Backpointer) put(dst []byte) []byte {
	return putString(putUint(putArray(dst, 2), uint64(b.Dir)), b.Name)
}

// spilledBacks counts the back-pointers that are not inline.
func (v *Inode) spilledBacks() int {
	if l := v.large(); l != nil {
		return len(l.backs.nodes)
	}
	return 0
}

// spillBacks moves the excess back-pointers of a decoded record to the set.
func (v *Inode) spillBacks() {
	if len(v.Backs) <= InlineBacks {
		return
	}
	l := v.ensureLarge()
	for _, b := range v.Backs[InlineBacks:] {
		l.backs.add(b)
	}
	v.Backs, l.backsStored = slices.Clone(v.Backs[:InlineBacks]), true
}

// HasBack reports whether the inode has b.
func (v *Inode) HasBack(b Backpointer) bool {
	return slices.Contains(v.Backs, b) || v.spilledBacks() > 0 && v.large().backs.nodes[b] != nil
}

// AddBack appends b.
func (v *Inode) AddBack(b Backpointer) {
	v.noteBackEdit(b, false)
	if len(v.Backs) < InlineBacks {
		v.Backs = append(slices.Clip(v.Backs), b)
		return
	}
	v.ensureLarge().backs.add(b)
}

// RemoveBack removes b.
func (v *Inode) RemoveBack(b Backpointer) {
	v.noteBackEdit(b, true)
	v.Backs = slices.DeleteFunc(slices.Clone(v.Backs), func(x Backpointer) bool { return x == b })
	if l := v.large(); l != nil {
		l.backs.remove(b)
		if next := l.backs.order.First(); next != nil && len(v.Backs) < InlineBacks {
			v.Backs = append(v.Backs, next.Backpointer)
			l.backs.remove(next.Backpointer)
		}
	}
}

// ReplaceBack follows a rename. An inline back-pointer keeps its place, because the first one is
// charged. If from is missing, which is damage, to is added all the same.
func (v *Inode) ReplaceBack(from, to Backpointer) {
	i := slices.Index(v.Backs, from)
	if i < 0 {
		v.RemoveBack(from)
		v.AddBack(to)
		return
	}
	v.noteBackEdit(from, true)
	v.noteBackEdit(to, false)
	v.Backs = slices.Clone(v.Backs)
	v.Backs[i] = to
}

func (v *Inode) noteBackEdit(b Backpointer, removed bool) {
	if l := v.large(); l != nil {
		l.backEdits = append(l.backEdits, backEdit{Back: b, Removed: removed})
	}
}

// BackBytes is what counts against MaxBackBytes.
func (v *Inode) BackBytes() (n int) {
	for _, b := range v.Backs {
		n += b.size()
	}
	if l := v.large(); l != nil {
		n += l.backs.bytes
	}
	return n
}
