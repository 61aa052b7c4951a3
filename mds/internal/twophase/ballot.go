package twophase

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Ballot collects the votes of one attempt at a transaction.
type Ballot struct{ voters []voter }

type voter struct {
	rank            wire.Rank
	request         *wire.Prepare
	asked, prepared bool
	found           wire.Lead
}

// Add adds a participant. Ranks are added, and take their locks, in ascending order, so that no two
// transactions wait for each other.
func (b *Ballot) Add(rank wire.Rank, m *wire.Prepare) {
	b.voters = append(b.voters, voter{rank: rank, request: m})
}

// First reports whether no participant comes before the rank.
func (b *Ballot) First(rank wire.Rank) bool { return len(b.voters) == 0 || b.voters[0].rank > rank }

// Ask asks the next participant below a rank to prepare, and reports whether all of those have.
func (b *Ballot) Ask(out Sender, self, below wire.Rank) bool {
	i := slices.IndexFunc(b.voters, func(v voter) bool { return !v.prepared && v.rank < below })
	if i >= 0 && !b.voters[i].asked {
		v := &b.voters[i]
		v.asked, v.request.First = true, i == 0 && v.rank < self
		out.Send(v.rank, 0, v.request)
	}
	return i < 0
}

// Awaited returns the participant whose vote is outstanding and its request, which is nil if none is.
func (b *Ballot) Awaited() (wire.Rank, *wire.Prepare) {
	for _, v := range b.voters {
		if v.asked && !v.prepared {
			return v.rank, v.request
		}
	}
	return wire.NoRank, nil
}

// Vote records an answer. It returns false for a duplicate, or one that was not asked for.
func (b *Ballot) Vote(from wire.Rank, m *wire.Prepared) bool {
	i := slices.IndexFunc(b.voters, func(v voter) bool { return v.rank == from && v.asked })
	if i < 0 {
		return false
	}
	switch v := &b.voters[i]; {
	case m.Errno != 0:
		v.asked = false // it holds nothing, and needs no abort
	case m.Asks: // it has restarted
	case v.prepared:
		return false
	default:
		v.prepared, v.found = true, m.Found
	}
	return true
}

// Prepared yields the participants that have prepared, and the inode that each reported.
func (b *Ballot) Prepared(yield func(wire.Rank, wire.Lead) bool) {
	for _, v := range b.voters {
		if v.prepared && !yield(v.rank, v.found) {
			return
		}
	}
}

// Abort tells the participants that may hold locks.
func (b *Ballot) Abort(out Sender) {
	for _, v := range b.voters {
		if v.asked {
			out.Send(v.rank, 0, &wire.Decided{ID: v.request.ID})
		}
	}
}
