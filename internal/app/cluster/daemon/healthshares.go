package daemon

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/shares"
)

// shareCheckPause is long because each check opens a session.
const shareCheckPause = 5 * time.Minute

// shareWarnings keeps those about volumes and buckets between checks.
type shareWarnings struct {
	checked time.Time
	last    []health.Warning
}

// current checks again if that is due, and the other warnings allow it.
func (w *shareWarnings) current(ctx context.Context, e *connect.Env, others []health.Warning) []health.Warning {
	if time.Since(w.checked) < shareCheckPause || health.DelaysClients(others) {
		return w.last
	}
	w.checked = time.Now()
	survey, err := shares.Take(ctx, e)
	if err != nil {
		e.Log.Info().Err(err).Msg("volumes and buckets will be checked later")
		return w.last
	}
	w.last = survey.Warnings()
	return w.last
}
