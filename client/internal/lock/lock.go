// Package lock has the locks of a client. They are taken in this order:
//
//  1. Mount. Every operation holds it, almost always shared. What concerns all inodes at once, such
//     as a reconnect or an eviction, holds it exclusively and then needs no inode's lock. So state
//     that only an exclusive holder changes can be read by every operation.
//  2. Inode, in the order of their creation. Stack keeps that order. Try is allowed at any time.
//  3. Component: state that a component must change in one step with a message that it queues.
//  4. Leaf: a queue, list or counter. No other lock is taken under it.
//
// No lock is held during a wait, object I/O or a call of the kernel. Data is copied under the lock
// of its inode at most. Check makes every violation of the order panic.
package lock

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// Mount is the lock of the whole client.
type Mount struct {
	rw    sync.RWMutex
	check func()
}

// CheckAtUnlock makes each exclusive holder call check before it unlocks.
func (m *Mount) CheckAtUnlock(check func()) { m.check = check }

// Inode is the lock of one inode. It needs Init.
type Inode struct {
	mu    sync.Mutex
	order uint64
	check func()
}

var inodesMade atomic.Uint64

// Init gives the lock its place in the order.
func (l *Inode) Init() { l.order = inodesMade.Add(1) }

// CheckAtUnlock makes each Stack call check before it unlocks. check must take no lock.
func (l *Inode) CheckAtUnlock(check func()) { l.check = check }

// Try runs f under the lock, if that is free. It is for a holder of Mount that evicts from another inode.
// It calls no check: an exclusive holder finds the lock of an inode free that it is still changing.
func (l *Inode) Try(f func()) bool {
	if !l.mu.TryLock() {
		return false
	}
	defer l.mu.Unlock()
	f()
	return true
}

// Component is a mutex under which only a Leaf is taken.
type Component struct{ mu sync.Mutex }

func (l *Component) Lock()   { enter(componentLevel); l.mu.Lock() }
func (l *Component) Unlock() { l.mu.Unlock(); leave(componentLevel) }

// Leaf is a mutex under which no other is taken.
type Leaf struct{ mu sync.Mutex }

func (l *Leaf) Lock()   { enter(leafLevel); l.mu.Lock() }
func (l *Leaf) Unlock() { l.mu.Unlock(); leave(leafLevel) }

// Stack is the locks of one operation: Mount, and inodes above it.
type Stack struct {
	mount     *Mount
	exclusive bool
	inodes    []*Inode
	gaps      uint64
}

// Acquire takes Mount, with an empty stack.
func (s *Stack) Acquire(m *Mount, exclusive bool) {
	clear(s.inodes)
	s.mount, s.exclusive, s.inodes = m, exclusive, s.inodes[:0]
	s.Resume()
}

// Suspend releases all locks until Resume takes them again.
func (s *Stack) Suspend() {
	leave(mountLevel)
	s.gaps++
	if s.exclusive {
		if s.mount.check != nil {
			s.mount.check()
		}
		s.mount.rw.Unlock()
		return
	}
	unlock(s.inodes)
	s.mount.rw.RUnlock()
}

// Resume ends Suspend.
func (s *Stack) Resume() {
	enter(mountLevel)
	if s.exclusive {
		s.mount.rw.Lock()
		return
	}
	s.mount.rw.RLock()
	s.lockInOrder()
}

// SetExclusive changes how Mount is held, and returns how it was. A change leaves a gap.
func (s *Stack) SetExclusive(exclusive bool) (was bool) {
	if was = s.exclusive; was != exclusive {
		s.Suspend()
		s.exclusive = exclusive
		s.Resume()
	}
	return was
}

// Lock adds an inode, and returns the mark for Unlock. If the order demands it, the other inodes
// are released meanwhile, which leaves a gap. An exclusive holder of Mount adds nothing.
func (s *Stack) Lock(l *Inode) (mark int) {
	check(inodeLevel)
	mark = len(s.inodes)
	if s.TryLock(l) {
		return mark
	}
	if !slices.ContainsFunc(s.inodes, func(held *Inode) bool { return held.order > l.order }) {
		l.mu.Lock()
		s.inodes = append(s.inodes, l)
		return mark
	}
	unlock(s.inodes)
	s.inodes, s.gaps = append(s.inodes, l), s.gaps+1
	s.lockInOrder()
	return mark
}

// TryLock adds an inode if that needs no wait.
func (s *Stack) TryLock(l *Inode) bool {
	if s.exclusive || slices.Contains(s.inodes, l) {
		return true
	}
	ok := l.mu.TryLock()
	if ok {
		s.inodes = append(s.inodes, l)
	}
	return ok
}

// Mark returns the present height of the stack.
func (s *Stack) Mark() int { return len(s.inodes) }

// Unlock releases the inodes that were added since mark.
func (s *Stack) Unlock(mark int) {
	if !s.exclusive {
		unlock(s.inodes[mark:])
	}
	clear(s.inodes[mark:])
	s.inodes = s.inodes[:mark]
}

// Gaps counts how often the locks were released. What was read before a gap may have changed.
func (s *Stack) Gaps() uint64 { return s.gaps }

func (s *Stack) lockInOrder() {
	var room [8]*Inode
	sorted := append(room[:0], s.inodes...)
	slices.SortFunc(sorted, func(a, b *Inode) int { return cmp.Compare(a.order, b.order) })
	for _, l := range sorted {
		l.mu.Lock()
	}
}

func unlock(inodes []*Inode) {
	for _, l := range inodes {
		if l.check != nil {
			l.check()
		}
		l.mu.Unlock()
	}
}
