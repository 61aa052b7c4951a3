package fuse

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/wire"
)

// When a LOOKUP returns a directory that the kernel has at another place, the kernel moves its
// dentry there, and working directories below it get the new path. Within one parent that always
// works. Between parents the kernel only tries the locks that it needs; if one is taken it repeats
// the system call once, and then fails it with ESTALE (N9). The mount is not told the outcome, so it
// recognises the repeated call and gives that one a second node id for the directory.

// move is a move between parents that the kernel may or may not have made.
type move struct {
	from     place
	attempts []attempt
}

// attempt is a system call that was to make a move.
type attempt struct {
	thread uint32
	call   string // number and arguments; empty if they cannot be seen
	began  time.Time
}

// retryWindow is how long after an attempt the same call of its thread counts as the repetition.
const retryWindow = 10 * time.Second

func (a attempt) expired() bool { return time.Since(a.began) > retryWindow }

func (a attempt) repeats(b attempt) bool {
	return a.thread == b.thread && !b.expired() && (a.call == b.call || a.call == "" || b.call == "")
}

// moves are the moves with an unknown outcome; guarded by places.mu.
type moves struct {
	open  map[uint64]*move // by node id; at most maxMoves
	count atomic.Int32
}

const maxMoves = 4096

// listing stands in for the thread of a READDIRPLUS, in which a failed move is no error.
const listing = ^uint32(0)

// follow is called before directory dir is shown at p. If the kernel has it elsewhere and can be
// asked to move it, follow records the new place and reports true.
func (t *places) follow(p place, dir wire.Ino, thread uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, ok := t.at[p]
	if !ok || t.ino(id) != dir {
		if id = t.first(dir); t.all[id] == nil && len(t.ids[dir]) > 0 {
			id = t.ids[dir][0]
		}
	}
	s, m := t.all[id], t.moves.open[id]
	if s == nil || s.at.dir == 0 || s.at == nowhere || s.at == p && m == nil || p.name == "." || p.name == ".." {
		return false
	}
	if m != nil || s.at.dir != p.dir {
		if t.isAncestor(id, p.dir) || !t.moves.attempt(id, s.at, thread) {
			if m != nil {
				t.unplace(id, s)
				s.at = m.from
				t.save(id, s)
			}
			return false
		}
	}
	t.unplace(id, s)
	s.at, t.at[p] = p, id
	return true
}

// nowhere is the place of a directory that the kernel takes for removed, and refuses all use of. If
// another host had just rebound the name, that directory lives on and needs a new node id.
var nowhere = place{dir: ^uint64(0)}

func (t *places) removed(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.all[id]; s != nil {
		t.unplace(id, s)
		t.moves.end(id)
		s.at = nowhere
		t.save(id, s)
	}
}

// alive reports whether the kernel has a directory, and does not take it for removed.
func (t *places) alive(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return id == t.top || t.all[id] != nil && t.all[id].at != nowhere
}

// attempt records that a thread is to move node id. It refuses a call that has failed once.
func (m *moves) attempt(id uint64, from place, caller uint32) bool {
	a := attempt{thread: caller, began: time.Now()}
	if caller != listing {
		a.call = thread.Call(caller)
		for _, other := range m.open {
			if slices.ContainsFunc(other.attempts, a.repeats) {
				return false
			}
		}
	}
	mv := m.open[id]
	if mv == nil {
		if len(m.open) >= maxMoves {
			return false
		}
		if m.open == nil {
			m.open = map[uint64]*move{}
		}
		mv = &move{from: from}
		m.open[id] = mv
		m.count.Store(int32(len(m.open)))
	}
	mv.attempts = append(slices.DeleteFunc(mv.attempts, func(b attempt) bool {
		return b.thread == caller || b.expired()
	}), a)
	return true
}

// used notes a request about a node. From a thread that was to move it, that proves the move.
func (t *places) used(id uint64, thread uint32) {
	if t.moves.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.moves.open[id]
	if m != nil && slices.ContainsFunc(m.attempts, func(a attempt) bool { return a.thread == thread }) {
		t.moves.end(id)
	}
}

func (m *moves) end(id uint64) {
	delete(m.open, id)
	m.count.Store(int32(len(m.open)))
}

// isAncestor reports whether the kernel has id at or above node. A move there is ELOOP.
func (t *places) isAncestor(id, node uint64) bool {
	for range len(t.all) + 1 {
		s := t.all[node]
		if node == id || s == nil {
			return node == id
		}
		node = s.at.dir
	}
	return true // a cycle
}

// path returns the names from the root of the mount down to a directory.
func (t *places) path(node uint64) (names []string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node != t.top {
		s := t.all[node]
		if s == nil || t.at[s.at] != node || len(names) > len(t.all) {
			return nil, false
		}
		names, node = append(names, s.at.name), s.at.dir
	}
	slices.Reverse(names)
	return names, true
}

// nodeAt returns the directory that was last shown at p.
func (t *places) nodeAt(p place) (uint64, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	id, ok := t.at[p]
	return id, ok
}

// nodes returns the node ids under which the kernel has a directory.
func (t *places) nodes(dir wire.Ino) []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	ids := slices.Clone(t.ids[dir])
	if id := t.first(dir); id == t.top || t.all[id] != nil {
		ids = append(ids, id)
	}
	return ids
}
