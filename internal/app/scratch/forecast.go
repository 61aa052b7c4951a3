package scratch

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// Forecast applies the rules in the notice of a purge. It does not know which files are open or protected.
type Forecast struct {
	since   time.Time
	exclude Exemptions
}

// NewForecast looks ahead to the next run, or to the given time if that is later.
func NewForecast(n purgelog.Notice, until time.Time) (*Forecast, error) {
	if n.Due.After(until) {
		until = n.Due
	}
	f := &Forecast{since: until.Add(-time.Duration(n.UnusedSeconds * float64(time.Second)))}
	paths := treePaths{given: n.Path, absolute: n.Path, resolved: n.Path, fromRoot: cmp.Or(n.FromRoot, n.Path)}
	for _, pattern := range n.Exclude {
		if err := f.exclude.add(paths, &exclude.Rule{Text: pattern}, []string{pattern}); err != nil {
			return nil, fmt.Errorf("the exclusions of the purge: %w", err)
		}
	}
	return f, nil
}

// Deletes takes the path of a file from the purged directory, and the latest of its three times.
func (f *Forecast) Deletes(path string, lastUse time.Time) bool {
	return f.exclude.whole == "" && !lastUse.After(f.since) && !f.exclude.rules.Covers(strings.Join(components(path), "/"), false)
}
