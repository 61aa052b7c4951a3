package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/metrics"
)

const (
	// statusAge is how long one answer of the monitors serves scrapes.
	statusAge = 2 * time.Second
	// statusTimeout is well below that of a scrape.
	statusTimeout = 4 * time.Second
)

// healthGauges exports the warnings of `capstan health` on the leading monitor. A scrape asks the
// monitors. What only the daemons know comes from the check that runs once a minute.
type healthGauges struct {
	fetch func(context.Context) (*health.Status, error)

	mu                  sync.Mutex
	ofStatus, ofDaemons []health.Warning
	fetchedAt           time.Time
}

func (g *healthGauges) setOfDaemons(warnings []health.Warning) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ofDaemons = warnings
}

// put shows every code, so that a series exists before its first warning. If the check fails, it shows
// the last result, and says so.
func (g *healthGauges) put(ctx context.Context, k *metrics.Sink) {
	warnings, err := g.current(ctx)
	k.Put("mon_health_checked", boolGauge(err == nil))
	counts := map[string]uint64{}
	for _, w := range warnings {
		counts[w.Code]++
	}
	for code, severity := range health.Severities {
		k.Put("mon_health", float64(counts[code]), code, severity)
	}
}

func (g *healthGauges) current(ctx context.Context) ([]health.Warning, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.fetchedAt) < statusAge {
		return slices.Concat(g.ofStatus, g.ofDaemons), nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := g.fetch(ctx)
	if err == nil {
		g.ofStatus, g.fetchedAt = s.Warnings, time.Now()
	}
	return slices.Concat(g.ofStatus, g.ofDaemons), err
}
