package adminc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// AllRanks selects every rank.
const AllRanks = -1

// Holder is a rank and its daemon.
type Holder struct {
	Rank   int
	Daemon string
}

// Holders finds the daemon of one rank, or those of AllRanks, in order. It fails if it finds none.
// The errors in missing name what the list lacks.
func (c *Client) Holders(ctx context.Context, rank int) (found []Holder, missing []error, err error) {
	if m := c.Maps(); m.Err == nil {
		for _, r := range slices.Sorted(maps.Keys(m.FS.Ranks)) {
			switch info := m.FS.Ranks[r]; {
			case rank != AllRanks && rank != int(r):
			case info.Daemon.Name != "":
				found = append(found, Holder{int(r), "mds." + info.Daemon.Name})
			case m.FS.Wanted(r):
				missing = append(missing, fmt.Errorf("rank %d is %v: no daemon holds it", r, info.State))
			}
		}
	} else {
		if c.Net != nil {
			missing = append(missing, m.Err)
		}
		for _, a := range Survey[Holder](ctx, c, c.Names("mds."), "rank") {
			if held := a.Value.Rank; a.Err != nil {
				missing = append(missing, a.Err)
			} else if held >= 0 && (rank == AllRanks || rank == held) {
				found = append(found, Holder{held, a.Daemon})
			}
		}
		slices.SortFunc(found, func(a, b Holder) int { return a.Rank - b.Rank })
	}
	if len(found) == 0 {
		none := fmt.Errorf("no metadata daemon holds rank %d: `capstan fs status` lists the ranks", max(rank, 0))
		return nil, nil, cmp.Or(errors.Join(missing...), none)
	}
	return found, missing, nil
}

// CallRank runs a command on the daemon that holds a rank.
func (c *Client) CallRank(ctx context.Context, rank int, cmd string, args ...string) (json.RawMessage, error) {
	found, _, err := c.Holders(ctx, rank)
	if err != nil {
		return nil, err
	}
	return c.Call(ctx, found[0].Daemon, cmd, args...)
}

// RankAnswer is what one rank replied to SurveyRanks.
type RankAnswer[T any] struct {
	Holder
	Value T
}

// SurveyRanks asks one rank or AllRanks. It fails if none answers. The errors in missing name the
// ranks that did not.
func SurveyRanks[T any](ctx context.Context, c *Client, rank int, cmd string, args ...string) (answers []RankAnswer[T], missing []error, err error) {
	found, missing, err := c.Holders(ctx, rank)
	if err != nil {
		return nil, nil, err
	}
	names := make([]string, len(found))
	for i, h := range found {
		names[i] = h.Daemon
	}
	for i, a := range Survey[T](ctx, c, names, cmd, args...) {
		if a.Err != nil {
			missing = append(missing, fmt.Errorf("rank %d: %w", found[i].Rank, a.Err))
		} else {
			answers = append(answers, RankAnswer[T]{found[i], a.Value})
		}
	}
	if len(answers) == 0 {
		return nil, nil, errors.Join(missing...)
	}
	return answers, missing, nil
}
