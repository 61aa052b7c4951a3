package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// Failover says how a rank would recover if its daemon died now.
type Failover struct {
	EstimateMs   int64  `json:"estimate_ms"` // without a follower
	BudgetMs     int64  `json:"budget_ms"`
	JournalBytes uint64 `json:"journal_bytes"`
	Caps         int    `json:"caps"`
	Strays       int    `json:"strays"`

	Follower *Follower `json:"follower,omitempty"`
}

// Follower is a standby that follows a rank's journal.
type Follower struct {
	Name   string `json:"name"`
	Rank   int    `json:"rank"`
	Inodes int64  `json:"inodes"`
	LagMs  int64  `json:"lag_ms"`
}

// failoverTimeout is short, because the status is most needed when a daemon hangs.
const failoverTimeout = time.Second

// AddFailover asks the MDS daemons. A rank whose daemon does not answer gets no estimate.
func (s *Status) AddFailover(ctx context.Context, c *adminc.Client) {
	if c.ClientKey {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	type state struct {
		Recovery *Failover `json:"recovery"`
		Follows  *Follower `json:"follows"`
	}
	names := slices.Clone(s.Standbys)
	for _, r := range s.Ranks {
		if r.Name != "" {
			names = append(names, r.Name)
		}
	}
	answers := adminc.Survey[state](ctx, c, names, "rank")
	for i := range s.Ranks {
		r := &s.Ranks[i]
		var follower *Follower
		for _, a := range answers {
			if f := a.Value.Follows; f != nil && f.Rank == r.Rank {
				f.Name, follower = a.Daemon, f
			} else if a.Daemon == r.Name {
				r.Failover = a.Value.Recovery
			}
		}
		if r.Failover != nil {
			r.Failover.Follower = follower
		}
	}
}

func (f *Failover) text() string {
	text := fmt.Sprintf("recovery about %.1f s of %.0f s allowed (%s of journal, %d caps)",
		float64(f.EstimateMs)/1e3, float64(f.BudgetMs)/1e3, report.Size(f.JournalBytes), f.Caps)
	if by := f.Follower; by != nil {
		text += fmt.Sprintf("; %s follows with %d inodes, %.1f s behind", by.Name, by.Inodes, float64(by.LagMs)/1e3)
	}
	return text
}
