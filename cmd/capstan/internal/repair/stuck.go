package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// ErrPGsLeft says that some PGs would keep a command waiting until the operator acts.
var ErrPGsLeft = errors.New("some PGs cannot serve")

const (
	// stuckCheck is how often a waiting operation asks the monitors about its PG.
	stuckCheck = 5 * time.Second
	// stuckChecks is how many such checks give missing OSDs time to restart.
	stuckChecks = 6
)

// obstacle is why a PG cannot serve, and what the operator can do about it.
type obstacle string

const (
	noObstacle obstacle = ""
	noMember   obstacle = "no member is up (start their OSDs, or revive or give up those PGs)"
	undecided  obstacle = "outdated (choose a copy of each, as `capstan health` says)"
	onlyPart   obstacle = "the last member has lost a part of its copy (revive those PGs, as `capstan health` says)"
	tooFewOSDs obstacle = "fewer OSDs are up than the pool's min_size (start more)"
)

func obstacleOf(m *clustermap.OSDMap, id wire.PGID, report pgReport) obstacle {
	cfg := m.PGs[id]
	need := m.Pools[id.Pool].MinSize
	switch {
	case !slices.ContainsFunc(cfg.InSync, m.IsUp):
		return noMember
	case report.outdated():
		return undecided
	case report.Salvaged:
		return onlyPart
	case len(cfg.InSync)+len(cfg.Learners) < need && len(m.UpSet(id)) < need:
		return tooFewOSDs
	}
	return noObstacle
}

// stuckError names the PGs that have one of the obstacles. It returns nil if there are none.
func stuckError(m *clustermap.OSDMap, reports map[string]pgReport, obstacles ...obstacle) error {
	stuck := map[obstacle][]string{}
	for _, id := range m.PGIDs() {
		o := obstacleOf(m, id, reports[id.String()])
		stuck[o] = append(stuck[o], id.String())
	}
	var parts []string
	for _, o := range obstacles {
		if len(stuck[o]) > 0 {
			parts = append(parts, fmt.Sprintf("pg %s: %s", strings.Join(stuck[o], ", "), o))
		}
	}
	if len(parts) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrPGsLeft, strings.Join(parts, "; "))
}

func (s *objectStore) refuseIfStuck(ctx context.Context, obstacles ...obstacle) error {
	reports, err := fetchReports(ctx, s.mon)
	if err != nil {
		return err
	}
	return stuckError(s.mon.OSDMap(), reports, obstacles...)
}

// doUnlessStuck runs an operation. It gives up if the operation waits while the cluster needs the operator.
// A PG that is being filled up to its min_size will serve by itself, so that wait has no limit.
func (s *objectStore) doUnlessStuck(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp, opt objecter.Options) (uint32, []wire.ObjResult, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(stuckCheck, func() { cancel(s.awaitStuck(ctx)) })
	defer watch.Stop()
	r, err := s.obj.Do(ctx, obj, ops, opt)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrPGsLeft) {
		err = cause
	}
	return r.Errno, r.Ops, err
}

// awaitStuck returns once some PG needs the operator, or ctx has ended.
func (s *objectStore) awaitStuck(ctx context.Context) error {
	for checks := 1; ; checks++ {
		obstacles := []obstacle{undecided}
		if s.needsAllPGs && checks >= stuckChecks {
			obstacles = append(obstacles, noMember, onlyPart, tooFewOSDs)
		}
		// If the monitors do not answer, the next check asks again.
		if err := s.refuseIfStuck(ctx, obstacles...); errors.Is(err, ErrPGsLeft) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(stuckCheck):
		}
	}
}
