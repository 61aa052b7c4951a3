package mds

import "github.com/capstan-fs/capstan/mds/internal/request"

// ranksBehind lists the other ranks that may be waiting for q.
func (r *Rank) ranksBehind(q *request.Request) (ranks []int32) {
	if ext(q).prep != nil {
		ranks = append(ranks, int32(ext(q).prep.Coordinator))
	}
	if ext(q).pact != nil {
		for rank := range ext(q).pact.others.Prepared {
			ranks = append(ranks, int32(rank))
		}
	}
	for _, x := range r.sortedExports() {
		if x.q == q {
			ranks = append(ranks, int32(x.To))
		}
	}
	return ranks
}
