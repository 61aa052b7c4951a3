package readreplica

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
)

// The explorer visits every order of the moves of an authority, a replica and one client, which concern
// one file. Their messages wait in FIFO queues. The races of RR3 and RR4 cross those queues,
// so no row of a lock table can express them.

// A move is what a party may do unasked, as often as the world allows.
type move string

const (
	offer     move = "offer"     // the authority lends
	fetchPage move = "fetch"     // … gets the replica's fetch
	change    move = "change"    // … changes the file for somebody else
	unrelated move = "unrelated" // … withdraws an inode of another zone
	lookup    move = "lookup"    // the client asks the authority for the file
	sibling   move = "sibling"   // … for another name in its directory
	elsewhere move = "elsewhere" // … for a name in another zone
	ask       move = "ask"       // … asks the replica for the file
	forget    move = "forget"    // … releases its cap, and drops the inode
	surrender move = "surrender" // … releases it, and keeps the inode
	finish    move = "finish"    // … ends a revoke
	giveBack  move = "return"    // … returns the loan
	lose      move = "lose"      // a message to the replica is lost
)

var movesOf = [parties][]move{
	authority: {offer, fetchPage, change, unrelated},
	client:    {lookup, sibling, elsewhere, ask, forget, surrender, finish, giveBack},
}

// A budget says how often the moves may be made that could go on for ever.
type budget struct{ offers, fetches, changes, unrelated, lookups, siblings, elsewhere, asks, losses int8 }

// spend reports whether a move is still allowed.
func (b *budget) spend(m move) bool {
	var left *int8
	switch m {
	case offer:
		left = &b.offers
	case fetchPage:
		left = &b.fetches
	case change:
		left = &b.changes
	case unrelated:
		left = &b.unrelated
	case lookup:
		left = &b.lookups
	case sibling:
		left = &b.siblings
	case elsewhere:
		left = &b.elsewhere
	case ask:
		left = &b.asks
	case lose:
		left = &b.losses
	default:
		return true
	}
	*left--
	return *left >= 0
}

type route struct{ from, to party }

// A read reaches the replica at once, because one that is delayed has the effect of a later one.
var routes = [...]route{{authority, client}, {client, authority}, {authority, replica}, {replica, client}}

// A world is one state of the whole.
type world struct {
	states [parties]stateID
	queues [len(routes)]queueID
	left   budget
}

// A transition leads to a world by an input of one party.
type transition struct {
	world
	party party
	input inputID
}

type explorer struct {
	inputs   inputs
	queues   queues
	machines [parties]*machine
}

func newExplorer(bug seededBug) *explorer {
	x := &explorer{inputs: inputs{ids: map[string]inputID{}}, queues: newQueues()}
	x.machines[authority] = newMachine(&x.inputs, func() actor { return newAuthority(bug) })
	x.machines[replica] = newMachine(&x.inputs, func() actor { return &modelReplica{store: newStore(), bug: bug} })
	x.machines[client] = newMachine(&x.inputs, func() actor { return &modelClient{bug: bug} })
	return x
}

// give appends the transition by an input, if the party can take it.
func (x *explorer) give(list []transition, w world, p party, in inputID) []transition {
	result := x.machines[p].step(w.states[p], in)
	if !result.possible {
		return list
	}
	w.states[p] = result.next
	for _, out := range result.outputs {
		if p == client && out.to == replica {
			w = x.give(nil, w, replica, out.input)[0].world
			continue
		}
		i := slices.Index(routes[:], route{p, out.to})
		w.queues[i] = x.queues.push(w.queues[i], out.input)
	}
	return append(list, transition{w, p, in})
}

func (x *explorer) transitions(w world) (list []transition) {
	for p, moves := range movesOf {
		for _, m := range moves {
			if next := w; next.left.spend(m) {
				list = x.give(list, next, party(p), x.inputs.ofMove(m))
			}
		}
	}
	for i, r := range routes {
		if w.queues[i] == emptyQueue {
			continue
		}
		next := w
		head, rest := x.queues.pop(w.queues[i])
		next.queues[i] = rest
		list = x.give(list, next, r.to, head)
		if r == (route{authority, replica}) && next.left.spend(lose) {
			list = append(list, transition{next, replica, x.inputs.ofMove(lose)})
		}
	}
	return list
}

func (x *explorer) check(w world) error {
	rank, host := x.machines[authority].views[w.states[authority]], x.machines[client].views[w.states[client]]
	quiet := w.queues == [len(routes)]queueID{} && !host.waits
	switch {
	case host.caps&^rank.caps&^caps.Pin != 0:
		return fmt.Errorf("B0: the client uses %v, but the authority would revoke only %v", host.caps, rank.caps)
	case host.caps.Has(caps.AuthShared) && host.owner != rank.owner:
		return fmt.Errorf("the client caches the owner %d, which is now %d", host.owner, rank.owner)
	case quiet && rank.waits:
		return errors.New("V1: a request waits for an answer that nobody owes")
	}
	return nil
}

var errNothingBorrowed = errors.New("the budget never lets the client borrow")

// explore visits all worlds breadth first, so a violation comes with a shortest trace.
func (x *explorer) explore(b budget) (worlds int, _ error) {
	first := world{left: b}
	order, parents := []world{first}, []int32{0}
	seen := map[world]struct{}{first: {}}
	borrows := false
	for i := 0; i < len(order); i++ {
		borrows = borrows || x.machines[client].views[order[i].states[client]].borrows
		if err := x.check(order[i]); err != nil {
			return i, fmt.Errorf("%w, after %s", err, x.trace(order, parents, i))
		}
		for _, t := range x.transitions(order[i]) {
			if _, known := seen[t.world]; !known {
				seen[t.world] = struct{}{}
				order = append(order, t.world)
				parents = append(parents, int32(i))
			}
		}
	}
	if !borrows {
		return len(order), errNothingBorrowed
	}
	return len(order), nil
}

func (x *explorer) trace(order []world, parents []int32, at int) string {
	var steps []string
	for ; at > 0; at = int(parents[at]) {
		list := x.transitions(order[parents[at]])
		t := list[slices.IndexFunc(list, func(t transition) bool { return t.world == order[at] })]
		steps = append(steps, fmt.Sprintf("%v: %s", t.party, describe(x.inputs.values[t.input])))
	}
	slices.Reverse(steps)
	return strings.Join(steps, "; ")
}

var (
	// oneChange has a reply of the replica cross a withdrawal, or messages about a cap of the authority.
	oneChange = budget{offers: 1, fetches: 1, changes: 1, lookups: 1, siblings: 1, asks: 1}
	// twoZones has the loan confirmed before it covers the file.
	twoZones = budget{offers: 1, fetches: 1, changes: 1, siblings: 1, elsewhere: 1, asks: 1}
	// gap has the replica miss one of two withdrawals.
	gap = budget{offers: 1, fetches: 1, changes: 1, unrelated: 1, siblings: 1, asks: 1, losses: 1}
)

// TestExploreLoans visits every state of the small worlds, and with CAPSTAN_EXPLORE=1 also of those in
// which the file is published twice, changed twice or lent twice.
func TestExploreLoans(t *testing.T) {
	budgets := []budget{oneChange, twoZones, gap}
	if os.Getenv("CAPSTAN_EXPLORE") != "" {
		budgets = append(budgets,
			budget{offers: 1, fetches: 2, changes: 1, lookups: 2, siblings: 1, asks: 2, losses: 1},
			budget{offers: 1, fetches: 2, changes: 2, lookups: 1, siblings: 1, asks: 2},
			budget{offers: 2, fetches: 1, changes: 1, lookups: 1, siblings: 2, asks: 2})
	}
	x := newExplorer(noBug)
	for _, b := range budgets {
		worlds, err := x.explore(b)
		if err != nil {
			t.Fatalf("%+v: %v", b, err)
		}
		t.Logf("%+v: %d states", b, worlds)
	}
}

func TestExploreLoansCatchesSeededBugs(t *testing.T) {
	for bug, b := range map[seededBug]budget{
		bugUnzoned:      twoZones,
		bugUnnoticed:    oneChange,
		bugGapIgnored:   gap,
		bugUnconfirmed:  oneChange,
		bugEndForgotten: oneChange,
	} {
		if _, err := newExplorer(bug).explore(b); err == nil || errors.Is(err, errNothingBorrowed) {
			t.Errorf("not caught: %s", bug)
		} else {
			t.Logf("%s: %v", bug, err)
		}
	}
}
