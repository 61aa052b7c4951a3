package mds

// ranksBehind lists the other ranks that may be waiting for q.
func (r *Rank) ranksBehind(q *request) (ranks []int32) {
	if q.prep != nil {
		ranks = append(ranks, int32(q.prep.Coordinator))
	}
	if q.pact != nil {
		for rank := range q.pact.others.Prepared {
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
