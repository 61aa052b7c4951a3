package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/wire"
)

// RemoveDataPool takes an added pool out of the file system, unless the result shows some use. A layout
// may come to name the pool until the ranks know. So it searches again then, and puts the pool back if need be.
func RemoveDataPool(ctx context.Context, e *connect.Env, name string, prog walk.Progress) (use walk.PoolUse, _ error) {
	s, p, err := openForDamage(ctx, e)
	if err != nil {
		return use, err
	}
	defer s.close()
	i := slices.IndexFunc(p.AddedPools, func(id uint32) bool { return s.mon.OSDMap().Pools[id].Name == name })
	if i < 0 {
		return use, fmt.Errorf("%q is not among the pools that were added to the file system", name)
	}
	pool := p.AddedPools[i]
	if err := errors.Join(s.refuseIfClosed(), s.awaitRanksKnow(ctx, pool, true)); err != nil {
		return use, err
	}
	if use, err = walk.FindPoolUse(ctx, s, p, pool, prog); err != nil || !use.None() {
		return use, explainJournal(err)
	}
	removeAndSearch := func() (walk.PoolUse, error) {
		if _, err := connect.MonCommand(ctx, s.mon, "fs", "rm-data-pool", name); err != nil {
			return use, err
		}
		if err := s.awaitRanksKnow(ctx, pool, false); err != nil {
			return use, err
		}
		return walk.FindPoolUse(ctx, s, p, pool, prog)
	}
	if use, err = removeAndSearch(); err == nil && use.None() {
		return use, nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), recountTimeout)
	defer cancel()
	if _, undoErr := connect.MonCommand(undo, s.mon, "fs", "add-data-pool", name); undoErr != nil {
		err = errors.Join(err, fmt.Errorf("the pool may be in use, and was not put back; run `capstan fs add-data-pool`: %w", undoErr))
	}
	return use, err
}

// awaitRanksKnow returns once all ranks work by an FSMap that has, or lacks, a data pool.
func (s *objectStore) awaitRanksKnow(ctx context.Context, pool uint32, added bool) error {
	type status struct {
		Epoch wire.Epoch `json:"fs_epoch"`
	}
	ctx, cancel := context.WithTimeout(ctx, recountTimeout)
	defer cancel()
	err := poll(ctx, func() bool {
		fs := s.mon.FSMap()
		answers, missing, err := adminc.SurveyRanks[status](ctx, s.env.Admin(ctx, ""), adminc.AllRanks, "rank")
		behind := slices.ContainsFunc(answers, func(a adminc.RankAnswer[status]) bool { return a.Value.Epoch < fs.Epoch })
		return fs.IsDataPool(pool) == added && err == nil && len(missing) == 0 && !behind
	})
	if err != nil {
		return fmt.Errorf("all ranks must answer, and run version 0.5.0 or later: %w", err)
	}
	return nil
}
