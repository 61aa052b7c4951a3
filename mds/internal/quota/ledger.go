package quota

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A round hands out at most half of what is free, so that a rank which takes over without knowing
// the allowances may hand out the other half. Below floor, it hands out everything.
var floor = wire.QuotaAmount{Bytes: 2 << 20, Files: 8}

// minShares is the least number of allowances into which a round's budget is divided. With many
// clients there are more, so that a round serves all of them.
const minShares = 8

// verdict answers a request for an allowance.
type verdict uint8

const (
	granted   verdict = iota
	exceeded          // it does not fit
	uncertain         // it fits unless operations in progress are still to be counted
	undecided         // a new round must tell
)

// ledger does the arithmetic of one quota. A round begins when all allowances are back and the
// usage has been read. It lasts until a request exceeds its budget.
type ledger struct {
	holders     map[uint64]holding // by session
	lastHolders int                // of the round before
	recalled    int                // holders that have not answered
	asked       []uint64           // includes those, and some that have answered since

	free    wire.QuotaAmount // when the round began
	busy    wire.QuotaAmount // … and what operations in progress had spent
	budget  wire.QuotaAmount
	granted wire.QuotaAmount
}

// holding is what a client has said in its last release.
type holding struct {
	recalled       bool // and not released yet
	stays          bool // it has asked for the next recall
	busy, unlinked wire.QuotaAmount
	files          []wire.UnlinkedFile // part of unlinked
}

// grant decides a request. Only a round that began after its arrival may refuse it, since files may
// have been deleted just before.
func (l *ledger) grant(session uint64, need wire.QuotaAmount, newRound bool) (wire.QuotaAmount, verdict) {
	left := l.budget.Minus(l.granted)
	switch {
	case left.Covers(need), newRound && l.free.Minus(l.busy).Minus(l.granted).Covers(need):
	case !newRound, l.free.Minus(l.busy).Covers(need):
		return wire.QuotaAmount{}, undecided
	case l.free.Covers(need):
		return wire.QuotaAmount{}, uncertain
	default:
		return wire.QuotaAmount{}, exceeded
	}
	l.join(session)
	shares := uint64(max(minShares, 4*len(l.holders), 2*l.lastHolders))
	allowance := wire.QuotaAmount{
		Bytes: max(need.Bytes, min(l.budget.Bytes/shares, left.Bytes)),
		Files: max(need.Files, min(l.budget.Files/shares, left.Files)),
	}.Under(need)
	l.granted = l.granted.Plus(allowance)
	return allowance, granted
}

// join includes a client in the next recall, and reports whether it is new.
func (l *ledger) join(session uint64) bool {
	h, known := l.holders[session]
	h.stays = true
	l.holders[session] = h
	return !known
}

// recall ends the round.
func (l *ledger) recall() {
	l.budget, l.lastHolders = wire.QuotaAmount{}, len(l.holders)
	l.recalled, l.asked = 0, nil
	for _, session := range slices.Sorted(maps.Keys(l.holders)) {
		l.await(session)
	}
}

// await adds a client to those that must answer the recall.
func (l *ledger) await(session uint64) {
	l.holders[session] = holding{recalled: true}
	l.recalled++
	l.asked = append(l.asked, session)
}

// firstAwaited returns up to n of the sessions that have not answered. It forgets those that it skips, so that
// describing all waits does not visit all holders for each wait.
func (l *ledger) firstAwaited(n int) (first []uint64) {
	seen := 0
	for ; seen < len(l.asked) && len(first) < n; seen++ {
		if session := l.asked[seen]; l.holders[session].recalled && !slices.Contains(first, session) {
			first = append(first, session)
		}
	}
	l.asked = l.asked[seen-len(first):]
	copy(l.asked, first)
	return first
}

// awaited lists the sessions that have not answered the recall.
func (l *ledger) awaited() []uint64 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.holders)), func(s uint64) bool { return !l.holders[s].recalled })
}

// release records an answer. A client that still accounts for something is asked again next time.
func (l *ledger) release(session uint64, h holding) {
	if !l.holders[session].recalled {
		return
	}
	l.recalled--
	h.stays = h.stays || l.holders[session].stays // it has joined again meanwhile
	l.holders[session] = h
	if !h.stays && h.busy.IsZero() && h.unlinked.IsZero() {
		delete(l.holders, session)
	}
}

// unlinked adds up the open files without a name.
func (l *ledger) unlinked() (sum wire.QuotaAmount) {
	sizes := map[wire.Ino]uint64{}
	for _, h := range l.holders {
		unlisted := h.unlinked
		for _, f := range h.files {
			unlisted = unlisted.Minus(wire.QuotaAmount{Bytes: f.Bytes, Files: 1})
			sizes[f.Ino] = max(sizes[f.Ino], f.Bytes)
		}
		sum = sum.Plus(unlisted)
	}
	for _, size := range sizes {
		sum = sum.Plus(wire.QuotaAmount{Bytes: size, Files: 1})
	}
	return sum
}

// begin starts a round.
func (l *ledger) begin(limit, used wire.QuotaAmount) {
	*l = ledger{holders: l.holders, lastHolders: l.lastHolders}
	l.free = limit.Minus(used).Minus(l.unlinked())
	for _, h := range l.holders {
		l.busy = l.busy.Plus(h.busy)
	}
	sure := l.free.Minus(l.busy)
	l.budget = wire.QuotaAmount{
		Bytes: max(sure.Bytes/2, min(sure.Bytes, floor.Bytes)),
		Files: max(sure.Files/2, min(sure.Files, floor.Files)),
	}
}
