package server

import "sync"

// foreignTerms keeps the term of an estranged monitor from a candidate. A superseded monitor may end between its
// answer to a pre-vote and the greeting, so silence proves nothing.
type foreignTerms struct {
	ask func(member string) (estranged, answered bool)

	mu      sync.Mutex
	members map[string]greetings // the quorum's changes bound it
}

// greetings is what a member has last answered, and how often it has been silent since.
type greetings struct {
	estranged  bool
	unanswered int
}

func newForeignTerms(ask func(member string) (estranged, answered bool)) *foreignTerms {
	return &foreignTerms{ask: ask, members: map[string]greetings{}}
}

// refuses greets a member that has shown a higher term. One that was not estranged and stays silent is believed in
// the end, since only its Raft port may be reachable.
func (f *foreignTerms) refuses(member string) bool {
	estranged, answered := f.ask(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	if answered {
		f.members[member] = greetings{estranged: estranged}
		return estranged
	}
	g := f.members[member]
	g.unanswered++
	f.members[member] = g
	return g.estranged || g.unanswered < unansweredGreetings
}
