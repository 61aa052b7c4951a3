package top

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/internal/base/metrics"
)

// exportedJobs keeps the number of series small, since jobs come and go.
const exportedJobs = 50

// Exporter turns the busiest jobs of the latest sample into metrics.
type Exporter struct {
	Query Query

	rows atomic.Pointer[[]Row] // nil while there are no figures
}

// Run samples until ctx ends. It outlasts failures of the cluster, and passes them to warn.
func (x *Exporter) Run(ctx context.Context, sampler *Sampler, interval time.Duration, warn func(error)) {
	q := x.Query
	q.Tables, q.Limit = []Grouping{ByJob}, exportedJobs
	for ctx.Err() == nil {
		sample, err := sampler.Next(ctx, interval)
		if err == nil {
			x.rows.Store(&q.Run(sample).Tables[0].Rows)
			continue
		}
		x.rows.Store(nil)
		if Sleep(ctx, interval) == nil {
			warn(err)
		}
	}
}

// Metrics is a metrics.Source.
func (x *Exporter) Metrics(s *metrics.Sink) {
	rows := x.rows.Load()
	if rows == nil {
		return
	}
	for _, r := range *rows {
		job := cmp.Or(r.Job, "none")
		s.Put("job_ops_per_second", r.Ops, job, r.User)
		s.Put("job_read_bytes_per_second", r.Read, job, r.User)
		s.Put("job_write_bytes_per_second", r.Write, job, r.User)
		s.Put("job_lock_waiters", r.Waiting, job, r.User)
	}
}
