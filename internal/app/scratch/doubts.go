package scratch

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// settleDoubts refuses an exclusion that the tree shows to be a slip.
func (e Exemptions) settleDoubts(ctx context.Context, s *vfs.Session, tree Tree, jobs int, includeVolumes bool) error {
	for _, rule := range e.rules {
		pattern := exclude.Bare(rule.Text)
		if _, below, found := strings.Cut(pattern, e.paths.fromRoot+"/"); found && len(e.paths.fromRoot) > 1 && !path.IsAbs(pattern) {
			rule.MayMean(path.Join(e.paths.fromRoot, below), "leave out the mountpoint, and begin with a slash")
		}
	}
	trial := exclude.NewTrial(e.rules, e.addPattern)
	if trial == nil {
		return nil
	}
	e.rules = trial.Rules
	if err := walkUntil(ctx, s, tree, &Purge{Exclude: e, Jobs: jobs, IncludeVolumes: includeVolumes}, trial.Settled); err != nil {
		return err
	}
	return trial.Verdict()
}

// allowForMisspelling adds what the exclusions without a match may stand for.
func (p *Purge) allowForMisspelling(ctx context.Context, s *vfs.Session, tree Tree) (warnings []string, _ error) {
	spelling := exclude.NewSpelling(p.Exclude.rules, p.Exclude.paths.absolute, p.Exclude.addPattern)
	if spelling == nil {
		return nil, nil
	}
	walk := &Purge{Exclude: p.Exclude, Jobs: p.Jobs, IncludeVolumes: p.IncludeVolumes}
	walk.Exclude.rules = spelling.Rules
	if err := walkUntil(ctx, s, tree, walk, spelling.Settled); err != nil {
		return nil, err
	}
	corrections, warnings := spelling.Corrections()
	p.Exclude.rules = append(slices.Clip(p.Exclude.rules), corrections...)
	return warnings, nil
}

func (e Exemptions) addPattern(rule *exclude.Rule, pattern string) error {
	_, err := e.paths.addTo(rule, pattern)
	return err
}

// walkUntil previews a purge of everything, until its rules have seen enough.
func walkUntil(ctx context.Context, s *vfs.Session, tree Tree, walk *Purge, isSettled func() bool) error {
	settled := errors.New("each exclusion has matched")
	walk.Since = time.Now()
	walk.OnError = func(error) {} // the run itself reports those
	walk.OnFile = func(File) error {
		if isSettled() {
			return settled
		}
		return nil
	}
	if err := walk.Run(ctx, s, tree); !errors.Is(err, settled) {
		return err
	}
	return nil
}
