package mds

// Memory is the account, for `capstan status` and tests.
type Memory struct {
	Budget   int64 `json:"budget_bytes"`
	Used     int64 `json:"used_bytes"`
	Inodes   int   `json:"inodes"`
	Dentries int   `json:"dentries"`
	Caps     int   `json:"caps"`
}

// Memory shows it.
func (r *Rank) Memory() Memory {
	return Memory{r.cache.Limit(), r.cache.Used(), r.cache.Len(), r.cache.NumDentries(), r.cache.NumCaps()}
}
