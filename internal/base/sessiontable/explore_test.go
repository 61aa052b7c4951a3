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
	kind     stepKind
}

type stepKind uint8

const (
	anyTime stepKind = iota
	// The others are no faults. For host 1 they happen at once, unless it has to take part and is cut off.
	byHost
	byCluster
)

func mayAsk(w *world, i int) bool {
	h := &w.hosts[i]
	return w.clientRow(i).Sends && h.asks == noRight && !h.unmounted && !h.cutOff
}

func asking(r right) step {
	return step{name: "asks for " + r.String(),
		possible: func(w *world, i int) bool {
			h := &w.hosts[i]
			return mayAsk(w, i) && h.claims == noRight && (h.holds == noRight || r == lock)
		},
		do: func(w *world, i int) { w.ask(i, r) }}
}

// eviction stands for every other cause: a revoke's deadline, the reconnect window, an operator, a lost key.
var eviction = step{name: "is evicted", possible: func(w *world, i int) bool { return w.rankRow(i).Hears },
	do: func(w *world, i int) { w.rankOn(i, OnEviction) }}

var hostSteps = []step{
	{"gets a message", func(w *world, i int) bool {
		return w.hosts[i].inbox[0] != noMessage && w.clientRow(i).Link && !w.held(i)
	}, (*world).receive, byHost},
	{"has its entries journaled", (*world).journalBehind, (*world).flush, byCluster},
	{"is fenced", func(w *world, i int) bool { return w.ranks.Moves(w.sessions[i].life, OnFence) }, (*world).fence, byCluster},
	{"learns of the failover", func(w *world, i int) bool { return w.hosts[i].deposed && w.clientRow(i).Link }, (*world).unlink, byHost},
	{"restarts", func(w *world, i int) bool { return w.clientRow(i).Restarts }, (*world).restart, byHost},
	{"dials", func(w *world, i int) bool {
		_, dials := w.clients.Next(w.hosts[i].state, OnLink)
		return dials && !w.hosts[i].unmounted
	}, (*world).link, byHost},
	{"renews", func(w *world, i int) bool {
		h := &w.hosts[i]
		return w.clientRow(i).Sends && !h.renewing && h.validUntil < validity && !h.unmounted
	}, (*world).renew, byHost},
	{"reclaims", func(w *world, i int) bool { return mayAsk(w, i) && w.hosts[i].claims != noRight },
		func(w *world, i int) { w.ask(i, w.hosts[i].claims) }, byHost},

	{"loses its link", func(w *world, i int) bool { return w.clientRow(i).Link }, (*world).unlink, anyTime},
	eviction,
	{"is refused by an OSD", func(w *world, i int) bool { return w.sessions[i].blocklisted && !w.sessions[i].previous },
		(*world).restart, anyTime},
	{"is contradicted", func(w *world, i int) bool { return w.recovering && w.ranks.Moves(w.sessions[i].life, OnConflict) },
		func(w *world, i int) {
			w.rankOn(i, OnConflict)
			w.rankOn(i, OnEviction)
		}, anyTime},
	{"reaches 20 V", func(w *world, i int) bool {
		return w.sessions[i].renewed == longAgo && w.ranks.Moves(w.sessions[i].life, OnAutoclose)
	}, func(w *world, i int) { w.rankOn(i, OnAutoclose) }, anyTime},
	{"unmounts", func(w *world, i int) bool {
		h := &w.hosts[i]
		return mayAsk(w, i) && h.holds == noRight && h.claims == noRight && !h.deposed
	}, (*world).unmount, anyTime},
}

var outageSteps = []step{
	{name: "is cut off", possible: func(w *world, i int) bool { return !w.hosts[i].cutOff },
		do: func(w *world, i int) { w.hosts[i].cutOff = true }},
	{name: "is back", possible: func(w *world, i int) bool { return w.hosts[i].cutOff },
		do: func(w *world, i int) { w.hosts[i].cutOff = false }},
	eviction,
}

var commonSteps = []step{
	{name: "a tick passes", possible: func(*world, int) bool { return true }, do: func(w *world, _ int) { w.tick() }},
	{name: "the rank fails over", possible: func(w *world, _ int) bool { return !w.failedOver },
		do: func(w *world, _ int) { w.failover() }},
	{name: "the rank becomes active", possible: func(w *world, _ int) bool { return w.mayActivate() },
		do: func(w *world, _ int) { w.activate() }},
}

// A model is one exploration. Anything may happen to host 0, in any order.
type model struct {
	name    string
	rights  []right
	outages bool // host 1 is cut off and evicted at any time; otherwise it only asks
	states  int
}

var models = []model{
	{"caps; the second host is healthy", []right{read, write}, false, 188424},
	{"a delegated lock; the second host is healthy", []right{lock}, false, 169366},
	{"caps; the second host has outages too", []right{read, write}, true, 10304602},
	{"a delegated lock; the second host has outages too", []right{lock}, true, 4957684},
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
		if i == 0 {
			steps = append(steps, hostSteps...)
		} else if m.outages {
			steps = append(steps, outageSteps...)
		}
		for _, s := range steps {
			s.name = fmt.Sprintf("host %d %s", i, s.name)
			all = append(all, choice{s, i})
		}
	}
	return all
}

// rest lets the rank and host 1 do all that they can, and checks each moment on the way.
func (w *world) rest() {
	for {
		w.settle()
		for i := range w.hosts {
			w.check(i)
			w.normalize(i)
		}
		next := slices.IndexFunc(hostSteps, func(s step) bool {
			return (s.kind == byCluster || s.kind == byHost && !w.hosts[1].cutOff) && s.possible(w, 1)
		})
		if next < 0 || w.err != nil {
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
	w.rest()
	queue, origins, seen := []state{w.state}, []origin{{}}, map[state]struct{}{w.state: {}}
	for at := 0; at < len(queue); at++ {
		for n, c := range choices {
			w.state = queue[at]
			if !c.possible(w, c.host) {
				continue
			}
			c.do(w, c.host)
			w.rest()
			if w.err != nil {
				way := []string{c.name}
				for o := at; o != 0; o = int(origins[o].parent) {
					way = append(way, choices[origins[o].choice].name)
				}
				slices.Reverse(way)
				return len(queue), fmt.Errorf("%w, after:\n%s", w.err, strings.Join(way, "\n"))
			}
			if _, known := seen[w.state]; !known {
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
		if m.outages && os.Getenv("CAPSTAN_EXPLORE") == "" {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			states, err := m.explore(realRules(), covered)
			if err != nil {
				t.Fatal(err)
			}
			if states != m.states {
				t.Errorf("%d states, and the manual says %d: correct the model's row, and run make docs", states, m.states)
			}
		})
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
