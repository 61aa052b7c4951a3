// Package top implements `capstan top`. A Sampler collects the windows that ranks count and turns
// them into rates, a Query groups those, and a Screen shows the result.
package top

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// Bounds of the pause between two polls. A rank stops counting when nobody polls for 15 s.
const (
	minPause = 50 * time.Millisecond
	maxPause = 3 * time.Second
)

// ErrClientKey is the answer to a key that ranks would refuse.
var ErrClientKey = errors.New("permission denied: this needs an admin key; " + admin.HowToAdminister)

// Sampler follows all ranks. It is not safe for concurrent use.
type Sampler struct {
	Notes func(context.Context) []string // adds to those of each sample; may be nil

	admin   *adminc.Client
	cursors map[adminc.Holder]string
}

// NewSampler returns a Sampler that has asked nobody yet.
func NewSampler(c *adminc.Client) *Sampler { return &Sampler{admin: c} }

// Next waits until every rank that answers has counted for the interval. A rank with many clients
// has longer windows, so that may take longer. Next fails if no rank answers.
func (s *Sampler) Next(ctx context.Context, interval time.Duration) (*Sample, error) {
	if s.admin.ClientKey && len(s.admin.Sockets) == 0 {
		return nil, ErrClientKey
	}
	sums := map[int]*rankSum{}
	for {
		replies, missing, err := s.poll(ctx)
		if err != nil {
			return nil, err
		}
		complete, pause := true, maxPause
		for rank, reply := range replies {
			if sums[rank] == nil {
				sums[rank] = &rankSum{}
			}
			sums[rank].add(reply.Windows)
			if sums[rank].ns < int64(interval)*9/10 {
				complete, pause = false, min(pause, time.Duration(reply.NextMs)*time.Millisecond+minPause)
			}
		}
		if complete {
			sample := newSample(time.Now(), sums, missing)
			if s.Notes != nil {
				sample.Notes = append(sample.Notes, s.Notes(ctx)...)
			}
			return sample, nil
		}
		if err := Sleep(ctx, pause); err != nil {
			return nil, err
		}
	}
}

type reply = usage.Reply[usage.Window]

// poll asks each rank for its new windows. It fails if none answers.
func (s *Sampler) poll(ctx context.Context) (replies map[int]reply, missing []error, err error) {
	holders, missing, err := s.admin.Holders(ctx, adminc.AllRanks)
	if err != nil {
		return nil, nil, err
	}
	names := make([]string, len(holders))
	for i, h := range holders {
		names[i] = h.Daemon
	}
	answers := make([]adminc.Answer[reply], len(holders))
	adminc.Each(names, func(i int, name string) {
		answers[i].Err = s.admin.Ask(ctx, name, "top", &answers[i].Value, s.cursors[holders[i]])
	})
	replies, s.cursors = map[int]reply{}, map[adminc.Holder]string{}
	for i, h := range holders {
		if a := answers[i]; a.Err != nil {
			missing = append(missing, rankError(h.Rank, a.Err))
		} else {
			replies[h.Rank], s.cursors[h] = a.Value, a.Value.Cursor
		}
	}
	if len(replies) == 0 {
		return nil, nil, errors.Join(missing...)
	}
	return replies, missing, nil
}

func rankError(rank int, err error) error {
	if adminc.LacksCommand(err) {
		return fmt.Errorf("rank %d runs version 0.1.0, which counts nothing: upgrade it", rank)
	}
	return fmt.Errorf("rank %d does not answer: %w", rank, err)
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
