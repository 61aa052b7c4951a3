package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
)

// check removes its state once it has a report, so that the next check reads everything.
func (s *objectStore) check(ctx context.Context, p fsck.Params, opt FsckOptions) (rep *walk.Report, err error) {
	dir := cmp.Or(opt.Path, "/")
	if opt.StateDir == "" {
		return walk.CheckSubtree(ctx, s, p, dir, opt.Progress)
	}
	if s.state, err = checkstate.Open(opt.StateDir, history(s.mon.OSDMap)); err != nil {
		return nil, fmt.Errorf("--state: %w", err)
	}
	defer func() { err = errors.Join(err, s.state.Close()) }()
	if s.state.Discarded() && opt.Warn != nil {
		opt.Warn("the check starts over, because PGs or monitors have gone back to an older copy since the state was saved")
	}
	if rep, err = walk.CheckSubtree(ctx, s, p, dir, opt.Progress); err != nil {
		return nil, fmt.Errorf("%w (the same command resumes the check)", err)
	}
	return rep, s.state.Remove()
}

// CheckState is how package walk finds the state.
func (s *objectStore) CheckState() *checkstate.State { return s.state }

// history implements checkstate.Cluster with the newest OSDMap.
type history func() *clustermap.OSDMap

func (h history) Origin() checkstate.Origin {
	m := h()
	o := checkstate.Origin{Cluster: m.Cluster, Epoch: m.Epoch, Leadership: m.MadeBy(m.Epoch).ID}
	for _, loss := range m.Losses {
		o.LastLoss = max(o.LastLoss, loss.Epoch)
	}
	return o
}

// Continues notices monitors that were restored from a backup, which give the same versions to other writes.
func (h history) Continues(earlier checkstate.Origin) bool {
	now := h.Origin()
	return now.Epoch >= earlier.Epoch && now.LastLoss == earlier.LastLoss && !h().Contradicts(earlier.Epoch, earlier.Leadership)
}
