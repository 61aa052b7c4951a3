package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

// ranksBehind lists the other ranks that may be waiting for q.
func (r *Rank) ranksBehind(q *request.Request) (ranks []int32) {
	ranks = crossrank.Dependents(q)
	for _, x := range r.sortedExports() {
		if x.q == q {
			ranks = append(ranks, int32(x.To))
		}
	}
	return ranks
}
