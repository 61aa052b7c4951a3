package crossrank

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Blockers names the rank that q waits for, if it waits in a transaction or an ancestor query.
func (m *Manager) Blockers(q *request.Request) []waits.Blocker {
	if t, ok := q.Handler.(*transaction); ok && q.Reason == waitVotes {
		if rank, prepare := t.ballot.Awaited(); prepare != nil {
			return waits.Rank(rank, "to prepare its part: %s", describe(prepare))
		}
	}
	return ancestry.Blockers(q)
}

// Holder names the coordinator for which o holds or awaits a lock, as how says; nil if o is no part.
func (m *Manager) Holder(o locker.Owner, how string) []waits.Blocker {
	for _, x := range m.Parts() {
		if r := x.Request; x.q != nil && x.q.Locks.Owner == o {
			return waits.Rank(x.Coordinator, "to decide about the %v of %s: our part of it %s (%s)",
				r.Op, r.Host, how, describe(r))
		}
	}
	return nil
}

// InDoubt names the coordinators that recovery waits for.
func (m *Manager) InDoubt() (list []waits.Blocker) {
	for _, x := range m.Parts() {
		if r := x.Request; m.Resolving() {
			list = append(list, waits.Rank(x.Coordinator, "to say what became of the %v of %s (%s)",
				r.Op, r.Host, describe(r))...)
		}
	}
	return list
}

// Dependents lists the other ranks that wait for q.
func Dependents(q *request.Request) (ranks []int32) {
	switch op := q.Handler.(type) {
	case *Participation:
		ranks = append(ranks, int32(op.Coordinator))
	case *transaction:
		for rank := range op.ballot.Prepared {
			ranks = append(ranks, int32(rank))
		}
	}
	return ranks
}

func describe(m *wire.Prepare) string {
	var what []string
	for _, n := range m.Names {
		what = append(what, fmt.Sprintf("name %q in %v", n.Name.Name, n.Name.Dir))
	}
	for _, x := range m.Inodes {
		what = append(what, fmt.Sprintf("ino %v", x.Ino))
	}
	return cmp.Or(strings.Join(what, ", "), "the directories above")
}
