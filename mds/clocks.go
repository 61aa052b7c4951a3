package mds

import "github.com/capstan-fs/capstan/mds/internal/sessions"

// ClientClock says how far a client's clock was ahead of the rank's at its last renewal.
type ClientClock struct {
	Host        string  `json:"host"`
	SkewSeconds float64 `json:"skew_seconds"`
}

// ClientClocks lists the open sessions. A client that is older than version 0.3.0 shows no skew.
func (r *Rank) ClientClocks() []ClientClock {
	clocks := []ClientClock{}
	for _, s := range r.sessions.All() {
		if s.State() == sessions.Open {
			clocks = append(clocks, ClientClock{s.Mount(), float64(s.ClockSkewMs) / 1000})
		}
	}
	return clocks
}
