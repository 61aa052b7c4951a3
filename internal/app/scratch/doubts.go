package scratch

import (
	"context"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// settleDoubts refuses an exclusion that the tree shows to be a slip. It previews a purge of everything for that.
func (e Exemptions) settleDoubts(ctx context.Context, s *vfs.Session, tree Tree, jobs int, includeVolumes bool) error {
	for _, rule := range e.rules {
		rule.DoubtSpelling()
	}
	trial := exclude.NewTrial(e.rules, func(rule *exclude.Rule, pattern string) error {
		_, err := e.paths.addTo(rule, pattern)
		return err
	})
	if trial == nil {
		return nil
	}
	settled := errors.New("each exclusion has matched")
	walk := &Purge{Since: time.Now(), Exclude: e, Jobs: jobs, IncludeVolumes: includeVolumes,
		OnError: func(error) {}} // the run itself reports those
	walk.Exclude.rules = trial.Rules
	walk.OnFile = func(File) error {
		if trial.Settled() {
			return settled
		}
		return nil
	}
	if err := walk.Run(ctx, s, tree); err != nil && !errors.Is(err, settled) {
		return err
	}
	return trial.Verdict()
}
