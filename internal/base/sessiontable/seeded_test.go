package sessiontable

import (
	"slices"
	"strings"
	"testing"
)

// tables are the four grids, for a test to change.
type tables struct{ rankStates, rankMoves, clientStates, clientMoves grid }

func realTables() tables {
	return tables{parseGrid(rankStates), parseGrid(rankMoves), parseGrid(clientStates), parseGrid(clientMoves)}
}

// set changes a cell of the row that begins with the given cells.
func (g grid) set(row, column, value string) {
	begins := func(cells []string) bool { return strings.HasPrefix(strings.Join(cells, " "), row+" ") }
	g.rows[slices.IndexFunc(g.rows, begins)][indexOf(g.columns, column)] = value
}

// Each rule is broken in the tables or beside them, and the exploration must name that rule.
func TestSeededBugsAreFound(t *testing.T) {
	const caps, locks = 0, 1
	for _, bug := range []struct {
		rule, name string
		model      int
		seed       func(x tables, r *rules)
	}{
		{"K1", "write caps are freed before the fence", caps, func(x tables, _ *rules) {
			x.rankMoves.set("evicting fence", "on", "term")
		}},
		{"K1", "a fenced session keeps its locks", locks, func(x tables, _ *rules) { x.rankStates.set("fenced", "entry", "-") }},
		{"K2", "a stale session loses its read caps", caps, func(x tables, _ *rules) {
			x.rankStates.set("stale", "caches", "nothing")
		}},
		{"K2", "a fence ends a cache", caps, func(x tables, _ *rules) { x.rankStates.set("fenced", "caches", "nothing") }},
		{"K2", "a missed failover begins no quiet period", caps, func(x tables, _ *rules) {
			x.rankStates.set("reconnecting", "caches", "recorded")
		}},
		{"K2", "the quiet period omits G", caps, func(_ tables, r *rules) { r.times.Grace = 0 }},
		{"K2", "a client caches beyond V", caps, func(x tables, _ *rules) { x.clientStates.set("unlinked", "caps", "always") }},
		{"K3", "nothing is recorded for a reclaim", caps, func(x tables, _ *rules) { x.rankStates.set("releasing", "entry", "-") }},
		{"K4", "a client grants beyond the term", locks, func(x tables, _ *rules) { x.clientStates.set("open", "grants", "valid") }},
		{"K4", "the fence does not wait for the term", locks, func(x tables, _ *rules) {
			x.rankMoves.set("evicting fence", "to", "releasing")
		}},
		{"K4", "a successor assumes no term", locks, func(_ tables, r *rules) { r.noInheritedTerm = true }},
		{"K2", "a renewal is acknowledged before the end of its mark is durable", caps, func(_ tables, r *rules) {
			r.ackBeforeUnmark = true
		}},
		{"K5", "a successor ignores the mark", caps, func(x tables, _ *rules) { x.rankStates.set("marked", "caches", "anything") }},
		{"K6", "a silent reader keeps its caps", caps, func(x tables, _ *rules) {
			x.rankStates.set("missing", "caches", "recorded")
		}},
		{"K6", "a missing holder is not evicted", locks, func(x tables, _ *rules) {
			x.rankMoves.set("missing wanted", "to", "missing")
		}},
		{"K6", "a stale holder is evicted", locks, func(x tables, _ *rules) {
			x.rankMoves.set("missing wanted", "from", "stale,missing")
		}},
		{"K6", "the first host to return evicts the others", locks, func(x tables, _ *rules) {
			x.rankMoves.set("missing excuse", "from", "closed")
		}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			x, r := realTables(), realRules()
			bug.seed(x, r)
			r.ranks = newRankTable(x.rankStates, x.rankMoves)
			r.clients = newClientTable(x.clientStates, x.clientMoves)
			_, err := models[bug.model].explore(r, &coverage{})
			if err == nil || !strings.HasPrefix(err.Error(), bug.rule) {
				t.Fatalf("want a breach of %s, got: %v", bug.rule, err)
			}
			t.Log(err)
		})
	}
}
