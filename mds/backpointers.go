package mds

import (
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/internal/chain"
)

// An inode's back-pointers are the first inlineBacks in inodeRec.Backs and the others in a backSet,
// so adding, removing and finding one takes constant time. A dirfrag object stores all of them as
// one list. The journal stores the inline ones and the edits (delta.go).
const (
	inlineBacks = 8
	maxBacks    = 1 << 20 // bytes of one inode's back-pointers: its record is one omap value
)

// backSet is a set of back-pointers in order of insertion.
type backSet struct {
	nodes map[backRec]*backNode
	order chain.List[backNode, *backNode]
	bytes int
}

type backNode struct {
	backRec
	chain.Links[backNode]
}

func (b backRec) size() int { return 16 + len(b.Name) }

// add puts b at the end, also when it is a member already.
func (s *backSet) add(b backRec) {
	s.remove(b)
	if s.nodes == nil {
		s.nodes = map[backRec]*backNode{}
	}
	n := &backNode{backRec: b}
	s.nodes[b] = n
	s.order.Add(n)
	s.bytes += b.size()
}

func (s *backSet) remove(b backRec) {
	if n := s.nodes[b]; n != nil {
		delete(s.nodes, b)
		s.order.Remove(n)
		s.bytes -= b.size()
	}
}

func (s *backSet) all(yield func(backRec) bool) {
	for n := s.order.First(); n != nil; n = n.Next() {
		if !yield(n.backRec) {
			return
		}
	}
}

// allBacks yields every back-pointer. The first is the one that the inode is charged to.
func (v *inodeRec) allBacks() iter.Seq[backRec] {
	return func(yield func(backRec) bool) {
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

func (v *inodeRec) putBacks(b []byte) []byte {
	b = putArray(b, len(v.Backs)+v.spilledBacks())
	for _, back := range v.Backs {
		b = back.put(b)
	}
	if l := v.large(); l != nil {
		for n := l.backs.order.First(); n != nil; n = n.Next() {
			b = n.put(b)
		}
	}
	return b
}

func (b backRec) put(dst []byte) []byte {
	return putString(putUint(putArray(dst, 2), uint64(b.Dir)), b.Name)
}

// spilledBacks counts the back-pointers that are not inline.
func (v *inodeRec) spilledBacks() int {
	if l := v.large(); l != nil {
		return len(l.backs.nodes)
	}
	return 0
}

// spillBacks moves the excess back-pointers of a decoded record to the set.
func (v *inodeRec) spillBacks() {
	if len(v.Backs) <= inlineBacks {
		return
	}
	l := v.ensureLarge()
	for _, b := range v.Backs[inlineBacks:] {
		l.backs.add(b)
	}
	v.Backs, l.backsStored = slices.Clone(v.Backs[:inlineBacks]), true
}

func (v *inodeRec) hasBack(b backRec) bool {
	return slices.Contains(v.Backs, b) || v.spilledBacks() > 0 && v.large().backs.nodes[b] != nil
}

func (v *inodeRec) addBack(b backRec) {
	v.noteBackEdit(b, false)
	if len(v.Backs) < inlineBacks {
		v.Backs = append(slices.Clip(v.Backs), b)
		return
	}
	v.ensureLarge().backs.add(b)
}

func (v *inodeRec) removeBack(b backRec) {
	v.noteBackEdit(b, true)
	v.Backs = slices.DeleteFunc(slices.Clone(v.Backs), func(x backRec) bool { return x == b })
	if l := v.large(); l != nil {
		l.backs.remove(b)
		if next := l.backs.order.First(); next != nil && len(v.Backs) < inlineBacks {
			v.Backs = append(v.Backs, next.backRec)
			l.backs.remove(next.backRec)
		}
	}
}

// replaceBack follows a rename. An inline back-pointer keeps its place, because the first one is
// charged. If from is missing, which is damage, to is added all the same.
func (v *inodeRec) replaceBack(from, to backRec) {
	i := slices.Index(v.Backs, from)
	if i < 0 {
		v.removeBack(from)
		v.addBack(to)
		return
	}
	v.noteBackEdit(from, true)
	v.noteBackEdit(to, false)
	v.Backs = slices.Clone(v.Backs)
	v.Backs[i] = to
}

func (v *inodeRec) noteBackEdit(b backRec, removed bool) {
	if l := v.large(); l != nil {
		l.backEdits = append(l.backEdits, backEdit{Back: b, Removed: removed})
	}
}

// backBytes is what counts against maxBacks.
func (in *inode) backBytes() (n int) {
	for _, b := range in.rec.Backs {
		n += b.size()
	}
	if l := in.rec.large(); l != nil {
		n += l.backs.bytes
	}
	return n
}
