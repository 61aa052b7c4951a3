package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
)

// MigrationSummary is the last line of a migration's output.
type MigrationSummary struct {
	MigrationTotals
	Pool     string    `json:"pool"`
	CutOff   time.Time `json:"cut_off,omitzero"`
	DryRun   bool      `json:"dry_run"`
	Seconds  float64   `json:"seconds"`
	Warnings []string  `json:"warnings,omitempty"`
}

func (s MigrationSummary) String() string {
	action := fmt.Sprint("moved ", s.Moved)
	copied := fmt.Sprintf(", copied %s", report.Size(s.Copied))
	if s.DryRun {
		action = fmt.Sprint("would move ", s.Movable)
		copied = ""
	}
	excluded := ""
	if s.Excluded > 0 {
		excluded = fmt.Sprint(", excluded ", s.Excluded)
	}
	return fmt.Sprintf("%s of %d files (%s) to pool %q, %d were there, skipped %d%s%s, in %.1f s",
		action, s.Files, report.Size(s.Bytes), s.Pool, s.InPool, s.Skipped, excluded, copied, s.Seconds)
}

// Migrate connects and moves what has been unused for age, by the cluster's time, or with 0 everything. It
// prints the summary even if the migration is stopped.
func (pr *Printer) Migrate(ctx context.Context, env *connect.Env, m *Migration, tree Tree, age time.Duration) error {
	session, now, err := pr.connect(ctx, env, "migrate", age > 0)
	if err != nil {
		return err
	}
	if age > 0 {
		m.Since = now.Add(-age)
		pr.sayCutOff(m.Since)
	}
	m.OnFile = pr.file
	m.OnError = pr.failure
	start := time.Now()
	summary := func() MigrationSummary {
		return MigrationSummary{MigrationTotals: m.Totals(), Pool: m.Pool, CutOff: m.Since.UTC(), DryRun: m.DryRun,
			Seconds: time.Since(start).Seconds()}
	}
	stopped := pr.watch(ctx, session, func() error { return m.Run(ctx, session, tree) }, func() string { return summary().String() })
	s := summary()
	s.Warnings = m.warnings
	pr.sayWarnings(s.Warnings)
	switch {
	case stopped != nil && s.Dirs == 0:
		return stopped
	case pr.JSON:
		err = json.NewEncoder(pr.out).Encode(s)
	default:
		_, err = fmt.Fprintln(pr.out, s)
	}
	if s.Errors > 0 {
		err = errors.Join(err, fmt.Errorf("%d files or directories could not be migrated", s.Errors))
	}
	return errors.Join(stopped, err, pr.out.Flush())
}
