package mds

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Whom a change that several ranks make together waits for, and what waits for one (pact.go, prepare.go).

// pactOwners names whom q waits for when that is another rank's part; nil: it is not.
func (r *Rank) pactOwners(q *request.Request) (out []On) {
	switch {
	case q.Reason == request.WaitAncestors:
		for _, x := range r.rises {
			if x.q == q && x.ask.ID != 0 {
				out = append(out, onRank(x.of, fmt.Sprintf("to say what is above ino %v", x.ask.Ino)))
			}
		}
		return out
	case q.Reason == whyPromised || q.Reason == whyGoes:
		for _, x := range r.participant.Parts() {
			if x.q != nil && x.Prepared() {
				out = append(out, onRank(x.Coordinator, fmt.Sprintf("to decide about the %v of %s (%s)", x.Request.Op, x.Request.Host, partText(x.Request))))
			}
		}
		return out
	case ext(q).pact == nil:
		return nil
	case q.Reason == whyAgain:
		return []On{{Kind: "rank", Rank: int32(r.cfg.Rank), Text: fmt.Sprintf("mds rank %d: it is tried again, as what it is about is on its way to another rank", r.cfg.Rank)}}
	case q.Reason != whyAllies:
		return nil
	}
	if ext(q).pact.ask != nil {
		return []On{onRank(ext(q).pact.askOf, fmt.Sprintf("to say what is above ino %v", ext(q).pact.ask.Ino))}
	}
	if rank, m := ext(q).pact.others.Awaited(); m != nil {
		out = append(out, onRank(rank, fmt.Sprintf("to prepare its part: %s", partText(m))))
	}
	return out
}

// partText says what a part is about.
func partText(m *wire.Prepare) string {
	var what []string
	for _, n := range m.Names {
		what = append(what, fmt.Sprintf("name %q in %v", n.Name.Name, n.Name.Dir))
	}
	for _, x := range m.Inodes {
		what = append(what, fmt.Sprintf("ino %v", x.Ino))
	}
	if len(what) == 0 {
		what = append(what, "the directories above")
	}
	return strings.Join(what, ", ")
}

// prepHolding names the rank for which locks are held, when o holds them for a part.
func (r *Rank) prepHolding(o locker.Owner, how string) (On, bool) {
	for _, x := range r.participant.Parts() {
		if x.q != nil && x.q.Locks.Owner == o {
			return onRank(x.Coordinator, fmt.Sprintf("to decide about the %v of %s: our part of it %s (%s)", x.Request.Op, x.Request.Host, how, partText(x.Request))), true
		}
	}
	return On{}, false
}

// Resolving lists the ranks that are asked what became of changes that they coordinated: this one serves
// nobody before they have answered.
func (r *Rank) Resolving() (out []On) {
	if r.resolved == nil {
		return nil
	}
	for _, x := range r.participant.Parts() {
		out = append(out, onRank(x.Coordinator, fmt.Sprintf("to say what became of the %v of %s (%s)", x.Request.Op, x.Request.Host, partText(x.Request))))
	}
	return out
}
