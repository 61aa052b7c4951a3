// Package settings keeps a daemon's settings in step with those of the cluster, and asks all daemons
// for theirs.
//
//	config set ──▶ monitors ── with the maps ──▶ Tracker ──▶ the daemon's Tune
//	config show ◀── Survey ◀── admin command "config" ──┘
//
// Package conf says which settings can be shared, and which of them change at once.
package settings

import (
	"context"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

// Feed returns the cluster's settings, and a channel that is closed when they change.
type Feed func() (*wire.Settings, <-chan struct{})

// Tracker has the settings that are in force in one daemon.
type Tracker struct {
	role  string
	local *conf.Config // from the file, the environment and flags
	log   zerolog.Logger

	mu       sync.Mutex // held while the appliers run, so that a report shows only what they have done
	cluster  *wire.Settings
	inForce  *conf.Config
	appliers []func(*conf.Config)
}

// NewTracker returns the tracker of a daemon that has not heard from the monitors yet.
func NewTracker(role string, local *conf.Config, log zerolog.Logger) *Tracker {
	return &Tracker{role: role, local: local, log: log, inForce: local}
}

// Start returns the settings to start with. A daemon calls it before it uses any that are not live.
func (t *Tracker) Start(cluster *wire.Settings) *conf.Config {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cluster, t.inForce = cluster, t.merge(cluster)
	return t.inForce
}

func (t *Tracker) merge(cluster *wire.Settings) *conf.Config {
	c, err := t.local.WithCluster(cluster)
	if err != nil {
		t.log.Warn().Err(err).Msg("ignoring a setting of the cluster")
	}
	return c
}

// OnChange calls apply with the settings in force, now and after each change.
func (t *Tracker) OnChange(apply func(*conf.Config)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.appliers = append(t.appliers, apply)
	apply(t.inForce)
}

// Follow applies the live settings of the feed, first before it returns and then until stop.
func (t *Tracker) Follow(feed Feed) (stop func()) {
	cluster, changed := feed()
	t.update(cluster)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-changed:
				cluster, changed = feed()
				t.update(cluster)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (t *Tracker) update(cluster *wire.Settings) {
	t.mu.Lock()
	defer t.mu.Unlock()
	wanted, next := t.merge(cluster), *t.inForce
	for i := range conf.Knobs {
		k := &conf.Knobs[i]
		differs := k.Value(wanted) != k.Value(&next)
		if !t.reads(k) || differs && !k.Scope().Live {
			continue
		}
		k.Copy(&next, wanted)
		if differs {
			t.log.Info().Str("setting", k.Name).Str("value", k.Value(wanted)).Msg("setting changed")
		}
	}
	t.cluster, t.inForce = cluster, &next
	for _, apply := range t.appliers {
		apply(t.inForce)
	}
}

func (t *Tracker) reads(k *conf.Knob) bool { return slices.Contains(k.Scope().Roles, t.role) }

// Value is one setting of one daemon.
type Value struct {
	Setting string      `json:"setting"`
	Value   string      `json:"value"`
	Source  conf.Source `json:"source"`
	Cluster string      `json:"cluster,omitempty"` // the cluster's value, as far as the daemon has heard

	NeedsRestart bool   `json:"needs_restart"`
	AfterRestart string `json:"after_restart,omitempty"`
}

// Report answers the admin command "config".
type Report struct {
	Values    []Value `json:"values"`
	FileError string  `json:"file_error,omitempty"` // the daemon would not start again
}

// Report lists the shared settings that the daemon reads, and all others that are not the default.
func (t *Tracker) Report() Report {
	var r Report
	local, err := t.local.Reread()
	if err != nil {
		r.FileError = err.Error()
	}
	t.mu.Lock()
	cluster, now := t.cluster, t.inForce
	t.mu.Unlock()
	next, _ := local.WithCluster(cluster) // merge has logged the error
	for i := range conf.Knobs {
		k := &conf.Knobs[i]
		if !t.reads(k) && (k.Shared() || k.Source(now) == conf.FromDefault) {
			continue
		}
		v := Value{Setting: k.Name, Value: k.Value(now), Source: k.Source(now), Cluster: cluster.Get(k.Name)}
		if k.Value(next) != v.Value {
			v.NeedsRestart, v.AfterRestart = true, k.Value(next)
		}
		r.Values = append(r.Values, v)
	}
	return r
}
