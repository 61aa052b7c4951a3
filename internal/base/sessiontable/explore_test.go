package sessiontable

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// A step is something that may happen to one host or its session.
type step struct {
	name     string
	possible func(w *world, i int) bool
	do       func(w *world, i int)
	progress bool // it is no fault, and happens at once to a healthy host
}

func mayAsk(w *world, i int) bool {
	h := &w.hosts[i]
	return w.clientRow(i).Sends && h.asks == noRight && !h.unmounted
}

func asking(r right) step {
	return step{name: "asks for " + r.String(),
		possible: func(w *world, i int) bool {
			h := &w.hosts[i]
			return mayAsk(w, i) && h.claims == noRight && (h.holds == noRight || r == lock)
		},
		do: func(w *world, i int) { w.ask(i, r) }}
}

var hostSteps = []step{
	{"gets a message", func(w *world, i int) bool {
		return w.hosts[i].inbox[0] != noMessage && w.clientRow(i).Link && !w.held(i)
	}, (*world).receive, true},
	{"has its entries journaled", (*world).journalBehind, (*world).flush, true},
	{"is fenced", func(w *world, i int) bool { return w.ranks.Moves(w.sessions[i].life, OnFence) }, (*world).fence, true},
	{"learns of the failover", func(w *world, i int) bool { return w.hosts[i].deposed && w.clientRow(i).Link }, (*world).unlink, true},
	{"restarts", func(w *world, i int) bool { return w.clientRow(i).Restarts }, (*world).restart, true},
	{"dials", func(w *world, i int) bool {
		_, dials := w.clients.Next(w.hosts[i].state, OnLink)
		return dials && !w.hosts[i].unmounted
	}, (*world).link, true},
	{"renews", func(w *world, i int) bool {
		h := &w.hosts[i]
		return w.clientRow(i).Sends && !h.renewing && h.validUntil < validity && !h.unmounted
	}, (*world).renew, true},
	{"reclaims", func(w *world, i int) bool { return mayAsk(w, i) && w.hosts[i].claims != noRight },
		func(w *world, i int) { w.ask(i, w.hosts[i].claims) }, true},

	{"loses its link", func(w *world, i int) bool { return w.clientRow(i).Link }, (*world).unlink, false},
	// This stands for every other cause: a revoke's deadline, the reconnect window, an operator, a lost key.
	{"is evicted", func(w *world, i int) bool { return w.rankRow(i).Hears },
		func(w *world, i int) { w.rankOn(i, OnEviction) }, false},
}

// rareSteps are left out where both hosts fail, since they add many states that differ little.
var rareSteps = []step{
	{"is refused by an OSD", func(w *world, i int) bool { return w.sessions[i].blocklisted && !w.sessions[i].previous },
		(*world).restart, false},
	{"is contradicted", func(w *world, i int) bool { return w.recovering && w.ranks.Moves(w.sessions[i].life, OnConflict) },
		func(w *world, i int) {
			w.rankOn(i, OnConflict)
			w.rankOn(i, OnEviction)
		}, false},
	{"reaches 20 V", func(w *world, i int) bool {
		return w.sessions[i].renewed == longAgo && w.ranks.Moves(w.sessions[i].life, OnAutoclose)
	}, func(w *world, i int) { w.rankOn(i, OnAutoclose) }, false},
	{"unmounts", func(w *world, i int) bool {
		h := &w.hosts[i]
		return mayAsk(w, i) && h.holds == noRight && h.claims == noRight && !h.deposed
	}, (*world).unmount, false},
}

var commonSteps = []step{
	{name: "a tick passes", possible: func(*world, int) bool { return true }, do: func(w *world, _ int) { w.tick() }},
	{name: "the rank fails over", possible: func(w *world, _ int) bool { return !w.failedOver },
		do: func(w *world, _ int) { w.failover() }},
	{name: "the rank becomes active", possible: func(w *world, _ int) bool { return w.mayActivate() },
		do: func(w *world, _ int) { w.activate() }},
}

// A model is one exploration.
type model struct {
	name    string
	rights  []right
	healthy bool // host 1 only asks, and all else happens to it at once
	states  int
}

var models = []model{
	{"caps; one host is healthy", []right{read, write}, true, 188424},
	{"a delegated lock; one host is healthy", []right{lock}, true, 169366},
}

type choice struct {
	step
	host int
}

func (m model) choices() (all []choice) {
	for _, s := range commonSteps {
		all = append(all, choice{step: s})
	}
	for i := range 2 {
		var steps []step
		for _, r := range m.rights {
			steps = append(steps, asking(r))
		}
		if i == 0 || !m.healthy {
			steps = append(steps, hostSteps...)
		}
		if i == 0 && m.healthy {
			steps = append(steps, rareSteps...)
		}
		for _, s := range steps {
			s.name = fmt.Sprintf("host %d %s", i, s.name)
			all = append(all, choice{s, i})
		}
	}
	return all
}

// rest lets the rank and a healthy host do all that they can, and checks each moment on the way.
func (m model) rest(w *world) {
	for {
		w.settle()
		for i := range w.hosts {
			w.check(i)
			w.normalize(i)
		}
		if !m.healthy || w.err != nil {
			return
		}
		next := slices.IndexFunc(hostSteps, func(s step) bool { return s.progress && s.possible(w, 1) })
		if next < 0 {
			return
		}
		hostSteps[next].do(w, 1)
	}
}

// explore visits every state, breadth first. Its error has the shortest way to a broken rule.
func (m model) explore(r *rules, covered *coverage) (states int, err error) {
	type origin struct {
		parent int32
		choice uint8
	}
	w, choices := &world{rules: r, covered: covered}, m.choices()
	w.start()
	m.rest(w)
	queue, origins, seen := []state{w.state}, []origin{{}}, map[state]struct{}{w.state: {}}
	for at := 0; at < len(queue); at++ {
		for n, c := range choices {
			if w.state = queue[at]; !c.possible(w, c.host) {
				continue
			}
			c.do(w, c.host)
			m.rest(w)
			if w.err != nil {
				way := []string{c.name}
				for o := at; o != 0; o = int(origins[o].parent) {
					way = append(way, choices[origins[o].choice].name)
				}
				slices.Reverse(way)
				return len(queue), fmt.Errorf("%w, after:\n%s", w.err, strings.Join(way, "\n"))
			}
			_, known := seen[w.state]
			if !known && !m.healthy {
				_, known = seen[w.mirrored()]
			}
			if !known {
				seen[w.state] = struct{}{}
				queue = append(queue, w.state)
				origins = append(origins, origin{int32(at), uint8(n)})
			}
		}
	}
	return len(queue), nil
}

func realRules() *rules { return &rules{ranks: Ranks, clients: Clients, times: modelTimes} }

func TestExploreSessions(t *testing.T) {
	covered := &coverage{}
	for _, m := range models {
		if !m.healthy && os.Getenv("CAPSTAN_EXPLORE") == "" {
			continue
		}
		states, err := m.explore(realRules(), covered)
		if err != nil {
			t.Fatalf("%s: %v", m.name, err)
		}
		t.Logf("%s: %d states", m.name, states)
		if states != m.states {
			t.Errorf("%s: the manual says %d states: correct the model's row, and run make docs", m.name, m.states)
		}
	}
	if unmade := covered.unmade(); !slices.Equal(unmade, unexplored) {
		t.Errorf("the exploration lacks the moves %q, want %q", unmade, unexplored)
	}
}

// unexplored are the moves for what the model lacks: deleted files, repeated replies, ranks that stop for
// good, and clients that close a session before it is open.
var unexplored = []string{
	"rank: opening on close", "rank: reconnecting on close", "rank: marked on close", "rank: declared on close",
	"rank: voided on V+K",
	"client: opening on closed", "client: open on opened", "client: open on reconnected",
	"client: unlinked on closed", "client: reconnecting on closed",
}

func (c *coverage) unmade() (moves []string) {
	for state, events := range c.ranks {
		for e, made := range events {
			if !made && Ranks.Moves(Rank{State: RankState(state)}, RankEvent(e)) {
				moves = append(moves, fmt.Sprint("rank: ", RankState(state), " on ", RankEvent(e)))
			}
		}
	}
	for state, events := range c.clients {
		for e, made := range events {
			if _, exists := Clients.Next(ClientState(state), ClientEvent(e)); exists && !made {
				moves = append(moves, fmt.Sprint("client: ", ClientState(state), " on ", clientEventNames[e]))
			}
		}
	}
	return moves
}
