package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/mon"
	monserver "github.com/capstan-fs/capstan/mon/server"
)

// The leading monitor runs the checks of `capstan health` for its event log. Those that need only the
// maps run often. The others ask every daemon.
const (
	mapCheckPause    = time.Second
	daemonCheckPause = time.Minute
	// A pause is at least this many times as long as its check, which is slow in a large cluster.
	pausePerCheck = 20
)

func logMapWarnings(ctx context.Context, e *connect.Env, run *monserver.Daemon) {
	var checked mon.State
	whileLeading(ctx, e, run, mapCheckPause, func() error {
		s := run.State()
		if !s.KeepsEvents() || s.OSD == checked.OSD && s.FS == checked.FS && s.Events == checked.Events {
			return nil
		}
		err := run.LogWarnings(eventlog.FromMaps, forLog(health.StatusOf(s.OSD, s.FS).Warnings))
		if err == nil {
			checked = s
		}
		return err
	})
}

func logDaemonWarnings(ctx context.Context, e *connect.Env, run *monserver.Daemon, gauges *healthGauges) {
	ofShares := shareWarnings{checked: time.Now()}
	whileLeading(ctx, e, run, daemonCheckPause, func() error {
		ofStatus, ofDaemons, err := health.BeyondMaps(ctx, e)
		if err != nil {
			return err
		}
		s := run.State()
		others := slices.Concat(health.StatusOf(s.OSD, s.FS).Warnings, ofStatus, ofDaemons)
		ofDaemons = append(ofDaemons, ofShares.current(ctx, e, others)...)
		gauges.setOfDaemons(ofDaemons)
		if !run.State().KeepsEvents() {
			return nil
		}
		return run.LogWarnings(eventlog.FromDaemons, forLog(append(ofStatus, ofDaemons...)))
	})
}

func whileLeading(ctx context.Context, e *connect.Env, run *monserver.Daemon, pause time.Duration, check func() error) {
	for wait := pause; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		began := time.Now()
		if run.Leading() {
			if err := check(); err != nil && ctx.Err() == nil {
				e.Log.Info().Err(err).Msg("health warnings will be logged later")
			}
		}
		wait = min(max(pause, pausePerCheck*time.Since(began)), 10*pause)
	}
}

func forLog(warnings []health.Warning) (out []eventlog.Warning) {
	for _, w := range warnings {
		out = append(out, eventlog.Warning{Code: w.Code, Subject: w.Subject, Severity: eventlog.Severity(w.Severity), Text: w.What})
	}
	return out
}
