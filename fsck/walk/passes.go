package walk

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/fsck/internal/recheck"
)

// checkLive reports the findings that a recheck confirms, and those that so many readings agree on. If no
// rank runs, one reading is enough.
func checkLive(ctx context.Context, l *live, p fsck.Params, dir string, readings int, prog Progress) (*Report, error) {
	if !path.IsAbs(dir) {
		return nil, fmt.Errorf("fsck: the path %q must begin with /, the root of the file system", dir)
	}
	rep := &Report{Live: p.Live, Findings: []fsck.Finding{}}
	if dir = path.Clean(dir); dir != "/" {
		rep.Path, rep.Unchecked = dir, fsck.Unchecked
	}
	lost, err := markedLost(ctx, l, p)
	if err != nil {
		return nil, fmt.Errorf("fsck: %w", err)
	}
	p.JournalLost = p.JournalLost || len(lost) > 0
	if !p.Live {
		readings = 1
	}
	c := &passes{rep: rep, most: readings, verdicts: map[string]recheck.Verdict{}}
	from := source{o: l, p: p, prog: prog, path: rep.Path, space: &extsort.Space{}, state: l.state, review: c.review}
	for {
		c.needsData = false
		m, found, sum, err := judge(ctx, from, &rep.Restarts)
		if err != nil {
			return nil, err
		}
		if from.skipData {
			sum.Files, sum.DataObjects = rep.Sum.Files, rep.Sum.DataObjects
		}
		rep.Sum, rep.TempBytes = sum, from.space.Peak()
		unsure := c.take(found)
		if unsure == 0 || rep.Readings == readings {
			return rep, nil
		}
		from.skipData = m != nil && !c.needsData // without a model, the data may never have been listed
		if prog != nil {
			note := fmt.Sprintf("pass %d, to confirm %d findings: ", rep.Readings+1, unsure)
			from.prog = func(what string, done, total int) { prog(note+what, done, total) }
		}
		if err := pause(ctx, livePause); err != nil {
			return nil, err
		}
	}
}

// passes narrows the findings of the first reading down to those that are no work in progress.
type passes struct {
	rep       *Report
	most      int                        // readings
	verdicts  map[string]recheck.Verdict // by key, of the findings that no reading has ruled out
	needsData bool                       // for an unsure finding
}

// isOpen reports whether a finding of the present reading has no verdict yet.
func (c *passes) isOpen(f *fsck.Finding) bool {
	verdict, known := c.verdicts[f.Key()]
	return verdict == recheck.Unsure && (known || c.rep.Readings == 0)
}

// review rechecks the open findings of a reading, unless that is the last. The findings in a subtree also
// depend on when its directories were read, so only further readings settle those.
func (c *passes) review(ctx context.Context, r *reading, m *fsck.Model, found []fsck.Finding) error {
	if c.rep.Readings == 0 {
		c.rep.Reused = r.reused
	}
	if c.rep.Readings+1 == c.most || c.rep.Path != "" {
		return nil
	}
	var keys []string
	var grounds []recheck.Grounds
	for i := range found {
		if f := &found[i]; c.isOpen(f) {
			keys = append(keys, f.Key())
			grounds = append(grounds, m.Grounds(f))
		}
	}
	if len(keys) == 0 {
		return nil
	}
	verdicts, err := r.recheck(ctx, grounds)
	if err != nil {
		return fmt.Errorf("confirm the findings: %w", err)
	}
	for i, verdict := range verdicts {
		c.verdicts[keys[i]] = verdict
		if verdict != recheck.Unsure {
			c.rep.Rechecked++
		} else if grounds[i].FromData {
			c.needsData = true
		}
	}
	return nil
}

// take ends a reading, and counts the findings that are still unsure.
func (c *passes) take(found []fsck.Finding) (unsure int) {
	rep := c.rep
	if rep.Readings++; rep.Readings == 1 {
		rep.Findings = append(rep.Findings, found...)
	}
	again := map[string]*fsck.Finding{}
	for i := range found {
		again[found[i].Key()] = &found[i]
	}
	rep.Findings = slices.DeleteFunc(rep.Findings, func(f fsck.Finding) bool {
		verdict := c.verdicts[f.Key()]
		return verdict == recheck.Gone || verdict == recheck.Unsure && again[f.Key()] == nil
	})
	left := map[string]recheck.Verdict{}
	for i := range rep.Findings {
		key := rep.Findings[i].Key()
		if left[key] = c.verdicts[key]; left[key] == recheck.Unsure {
			rep.Findings[i] = *again[key] // with the newest path
			unsure++
		}
	}
	c.verdicts = left
	return unsure
}
