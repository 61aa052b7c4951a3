package tracecheck

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/caps"
)

// lockID names a lock on one daemon.
type lockID struct{ ino, name, role, lock string }

func (id lockID) object() string {
	switch {
	case id.name != "":
		return fmt.Sprintf("dentry %q in %s", id.name, id.ino)
	case id.role != "":
		return fmt.Sprintf("directory %s (%s)", id.ino, id.role)
	}
	return "inode " + id.ino
}

// position is the state that a line has left a lock in.
type position struct {
	*state
	line int
}

// history is what the events of one daemon have shown since the last gap.
type history struct {
	tables  tables
	nextSeq uint64
	// full says that the daemon traces all changes. Otherwise only single moves can be checked.
	full  bool
	locks map[lockID]position
	caps  map[string]holders // by inode
	// regrouped is the line at which a directory last gained or lost a fragment with its dentries' locks.
	regrouped map[string]int
}

func newHistory(ts tables, full bool) *history {
	return &history{tables: ts, full: full, locks: map[lockID]position{}, caps: map[string]holders{}, regrouped: map[string]int{}}
}

func (h *history) size() int { return len(h.locks) + len(h.caps) + len(h.regrouped) }

func illegal(l *line, id lockID, state, format string, args ...any) *Illegal {
	return &Illegal{Line: l.number, Daemon: l.Daemon, Object: id.object(), Lock: id.lock, State: state,
		Why: fmt.Sprintf(format, args...)}
}

// move checks and applies an event of the kind lock or set.
func (h *history) move(l *line) *Illegal {
	id := lockID{l.Ino, l.Name, l.Role, l.Lock}
	t := h.tables.find(l.Lock)
	if t == nil {
		return illegal(l, id, l.From, "there is no such lock")
	}
	from, to := t.state(l.From), t.state(l.To)
	switch {
	case to == nil:
		return illegal(l, id, l.From, "its table has no state %q", l.To)
	case l.Kind == "set":
		// The state of a new replica comes from the auth rank. That of a file follows from the caps
		// that clients bring along, which may still have to be revoked.
		if l.Role != roleReplica && to.goal != nil {
			return illegal(l, id, l.To, "only a stable state can be set")
		}
	case from == nil:
		return illegal(l, id, l.From, "its table has no state %q", l.From)
	default:
		if why := h.forbids(id, t, from, to); why != "" {
			return illegal(l, id, l.From, "%s", why)
		}
	}
	// JSON replaces bytes that are not UTF-8, so such a name may stand for several dentries.
	if h.full && !strings.ContainsRune(l.Name, utf8.RuneError) {
		h.locks[id] = position{to, l.number}
	}
	return nil
}

// forbids returns why a lock cannot move between two states now, or "".
func (h *history) forbids(id lockID, t *lockType, from, to *state) string {
	last, known := h.locks[id]
	if id.name != "" && last.line < h.regrouped[id.ino] {
		known = false
	}
	if known && last.state != from && !h.mayBeNew(id, last.state, from) {
		return fmt.Sprintf("line %d left the lock in %s", last.line, last.name)
	}
	next := from.next
	if id.role == roleReplica {
		next = from.replicaNext
	} else if !h.full && id.role == "" {
		next = slices.Concat(next, from.replicaNext)
	}
	if !slices.Contains(next, to.name) {
		return fmt.Sprintf("it moves to %s, but the table leads only to [%s]", to.name, strings.Join(next, " "))
	}
	hs := h.holders(id)
	switch {
	case from.goal == nil && !known:
		if over := hs.beyond(t, from); over != nil {
			return fmt.Sprintf("%s, but %s", over.describe(t), from.allows())
		}
	case from.goal != nil && xlockMoves[from.name] != to.name:
		if over := hs.beyond(t, from.goal); over != nil {
			return fmt.Sprintf("it moves to %s while %s; %s", to.name, over.describe(t), from.goal.allows())
		}
	}
	return ""
}

func (h *history) holders(id lockID) holders {
	if id.name != "" || id.role != "" {
		return nil
	}
	return h.caps[id.ino]
}

// mayBeNew reports whether the object of a lock that was last seen in one state can have left the
// cache, and have come back in another. That is not traced.
func (h *history) mayBeNew(id lockID, last, now *state) bool {
	initial := "sync"
	if id.lock == "inest" {
		initial = "lock"
	}
	return now.name == initial && last.goal == nil && id.role != roleReplica && len(h.holders(id)) == 0
}

// show checks and applies a message that tells a client its caps.
func (h *history) show(l *line) *Illegal {
	hs := h.caps[l.Ino]
	to := hs.find(l.Client)
	first := to == nil
	if first {
		h.forgetIdle(l.Ino, l.bits)
		to = &holder{client: l.Client}
		hs = append(hs, to)
		h.caps[l.Ino] = hs
	}
	gained, repeated := l.bits&^to.held, to.told
	to.tell(l)
	for _, t := range h.tables {
		if gained&t.group == 0 {
			continue
		}
		id := lockID{ino: l.Ino, lock: t.name}
		gives := fmt.Sprintf("a %s gives %s %v", l.Kind, l.Client, gained&t.group)
		switch at, known := h.locks[id]; {
		case !known || first && at.goal != nil: // it may have had them before the trace began
			if other := hs.conflict(t, to); other != nil {
				return illegal(l, id, "", "%s while %s; no state allows both", gives, holders{other}.describe(t))
			}
		case at.goal != nil && at.one.Has(gained&t.group&^repeated): // the revoke is yet to come
		case !at.one.Has(gained & t.group):
			return illegal(l, id, at.name, "%s, but %s", gives, at.allows())
		default:
			if over := hs.beyond(t, at.state); over != nil {
				return illegal(l, id, at.name, "%s, so that %s, but %s", gives, over.describe(t), at.allows())
			}
		}
	}
	return nil
}

// forgetIdle forgets the stable locks of an inode without caps, which may have left the cache and
// be in sync now, unless it gets caps that sync does not allow.
func (h *history) forgetIdle(ino string, gets caps.Bits) {
	if len(h.caps[ino]) > 0 {
		return
	}
	for _, t := range h.tables {
		id := lockID{ino: ino, lock: t.name}
		if at, known := h.locks[id]; known && at.goal == nil && at.name != "sync" && t.group != 0 &&
			t.state("sync").one.Has(gets&t.group) {
			delete(h.locks, id)
		}
	}
}

// takeBack applies an event that can only reduce a client's caps.
func (h *history) takeBack(l *line) {
	hs := h.caps[l.Ino]
	switch from := hs.find(l.Client); {
	case from == nil:
	case l.Kind == "update":
		from.answer(l)
	case l.Kind == "seize":
		from.keep(l.bits)
	case len(hs) == 1:
		delete(h.caps, l.Ino)
	default:
		h.caps[l.Ino] = slices.DeleteFunc(hs, func(h *holder) bool { return h == from })
	}
}
