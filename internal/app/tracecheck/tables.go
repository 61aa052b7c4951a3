package tracecheck

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
)

// lockType is the table of one type of lock.
type lockType struct {
	name   string
	group  caps.Bits // the caps that it governs
	states []*state
}

// state is a row of a table.
type state struct {
	name string
	goal *state // nil if it is stable

	next        []string // on the auth rank
	replicaNext []string

	all caps.Bits // what every client may hold
	one caps.Bits // what one client may hold: the loner, or the holder of the xlock
}

func (t *lockType) state(name string) *state {
	if i := slices.IndexFunc(t.states, func(s *state) bool { return s.name == name }); i >= 0 {
		return t.states[i]
	}
	return nil
}

// tables lists the lock types in lock order.
type tables []*lockType

func (ts tables) find(name string) *lockType {
	if i := slices.IndexFunc(ts, func(t *lockType) bool { return t.name == name }); i >= 0 {
		return ts[i]
	}
	return nil
}

func loadTables() (ts tables) {
	dump := locker.TableDump()
	for _, l := range dump.Locks {
		class := dump.Classes[slices.IndexFunc(dump.Classes, func(c locker.DumpClass) bool { return c.Name == l.Class })]
		t := &lockType{name: l.Name}
		for _, row := range class.Rows {
			s := &state{name: row.State, next: authMoves(class, row), replicaNext: replicaMoves(dump, class, row)}
			s.all = cell(l.Caps, row.All)
			s.one = s.all | cell(l.Caps, row.Loner) | cell(l.Caps, row.Holder)
			t.states, t.group = append(t.states, s), t.group|s.one
		}
		for i, row := range class.Rows {
			t.states[i].goal = t.state(row.Settles)
		}
		ts = append(ts, t)
	}
	return ts
}

// cell returns the caps that a table's letters stand for in a group.
func cell(group, letters string) caps.Bits {
	if group == "-" || group == "lease" || letters == "-" {
		return 0
	}
	bits, err := caps.Parse(group + letters)
	must.Holdf(err == nil, "lock table: %v", err)
	return bits
}

// xlockMoves are the moves that the holder of an xlock causes (§2.8). All others end a gather.
var xlockMoves = map[string]string{"prexlock": "xlock", "xlock": "xlockdone"}

func authMoves(class locker.DumpClass, row locker.DumpRow) (next []string) {
	switch {
	case row.Replica == "-": // only replicas enter it
	case row.Settles == ".":
		for _, r := range class.Rows {
			target, leaves := strings.CutPrefix(r.State, row.State+">")
			if leaves && slices.ContainsFunc(class.Rows, func(r locker.DumpRow) bool { return r.State == target }) {
				next = append(next, r.State)
			}
		}
	case row.Next != "-":
		next = []string{row.Next}
	case xlockMoves[row.State] != "":
		next = []string{xlockMoves[row.State], row.Settles}
	default:
		next = []string{row.Settles}
	}
	return next
}

func replicaMoves(dump locker.Dump, class locker.DumpClass, row locker.DumpRow) (next []string) {
	for _, m := range dump.Messages {
		if m.Class == class.Name && m.In == row.State {
			next = append(next, m.Becomes)
		}
	}
	if row.Acked != "-" {
		next = append(next, row.Acked)
	}
	return next
}
