package walk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/wire"
)

// ErrRanksRun ends a repair that would have to change what a running rank has. What it has done until
// then is a valid beginning for a repair with all ranks down.
var ErrRanksRun = errors.New("the repair has to change metadata of running ranks")

func refuseIfAffected(ranks ...wire.Rank) error {
	if len(ranks) == 0 {
		return nil
	}
	return fmt.Errorf("%w %v", ErrRanksRun, ranks)
}

// downRanks are those that a repair may change.
func downRanks(p fsck.Params) []fsck.Other {
	return slices.DeleteFunc(ranksOf(p), func(r fsck.Other) bool { return len(p.Down) > 0 && p.Runs(r.Rank) })
}

// readSteadily repeats a reading that running ranks have spoiled. It adds its restarts to count.
func readSteadily(ctx context.Context, from source, count *int) (*fsck.Model, []life, error) {
	for try := 0; ; try++ {
		clear(from.unreadable)
		m, lives, err := read(ctx, from)
		if spoiled := errors.Is(err, ErrMoved) || errors.Is(err, errOvertaken); !spoiled || !from.p.Live || try == restarts {
			return m, lives, err
		}
		*count++
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return nil, nil, err
		}
	}
}

// confirm returns the keys of the findings that persist beside running ranks.
func confirm(ctx context.Context, o Objects, p fsck.Params, prog Progress) (map[string]bool, error) {
	if len(p.Down) == 0 {
		return nil, nil
	}
	_, found, _, err := judge(ctx, source{o: o, p: p, prog: prog}, new(int))
	if err != nil {
		return nil, err
	}
	keys := map[string]bool{}
	for i := range found {
		keys[found[i].Key()] = true
	}
	return keys, nil
}

// Startable reports whether ranks may run after this repair: nothing is left, except what has no name.
func (r *Report) Startable() bool {
	return !slices.ContainsFunc(r.Findings, func(f fsck.Finding) bool {
		nameless := r.Live && (f.Code == fsck.DataOrphan || f.Code == fsck.DirOrphan)
		return !f.Repaired && !nameless
	})
}
