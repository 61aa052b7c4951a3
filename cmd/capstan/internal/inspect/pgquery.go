package inspect

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/osd"
)

// PGQuery is one placement group: the monitors' row, and what each OSD says.
type PGQuery struct {
	PG       string          `json:"pg"`
	Monitors json.RawMessage `json:"monitors"`
	OSDs     []osd.PGState   `json:"osds"`
	Silent   []string        `json:"not_asked"` // members that do not answer
	Damaged  []health.Damage `json:"damaged,omitempty"`
}

// QueryPG asks the monitors and the OSDs.
func QueryPG(ctx context.Context, e *connect.Env, dir, pg string) (*PGQuery, error) {
	v, err := e.MonCommand(ctx, "pg", "dump")
	if err != nil {
		return nil, err
	}
	var rows []json.RawMessage
	if err := json.Unmarshal(v, &rows); err != nil {
		return nil, err
	}
	q := &PGQuery{PG: pg, OSDs: []osd.PGState{}, Silent: []string{}}
	var members struct {
		PG       string
		InSync   []int32 `json:"in_sync"`
		Learners []int32
	}
	for _, r := range rows {
		if err := json.Unmarshal(r, &members); err != nil {
			return nil, err
		}
		if members.PG == pg {
			q.Monitors = r
			break
		}
	}
	if q.Monitors == nil {
		return nil, fmt.Errorf("there is no pg %s: `capstan pg ls` lists them", pg)
	}
	asked := map[string]bool{}
	c := e.Admin(ctx, dir)
	for _, a := range adminc.Survey[[]osd.PGState](ctx, c, c.Names("osd."), "pgs") {
		asked[a.Daemon] = a.Err == nil
		for _, s := range a.Value {
			if s.PG == pg {
				q.OSDs = append(q.OSDs, s)
			}
		}
	}
	q.Damaged = damageOf(q.OSDs)
	for _, id := range append(members.InSync, members.Learners...) {
		if name := fmt.Sprintf("osd.%d", id); !asked[name] {
			q.Silent = append(q.Silent, name)
		}
	}
	return q, nil
}
