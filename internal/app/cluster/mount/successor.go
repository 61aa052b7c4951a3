package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/shell/access"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// HostEnv names the environment variable that replaces the host name in a mount's session.
const HostEnv = "CAPSTAN_SESSION_HOST"

// VolumeEnv names the variable that says which volume a mount serves, for its rate limit. The CSI driver
// sets it. In a cluster without keys, nothing else tells that of an adopted volume.
const VolumeEnv = "CAPSTAN_VOLUME"

// Spec is how the process of a mount is started. Paths are absolute.
type Spec struct {
	Mountpoint string   `json:"mountpoint"`
	Conf       string   `json:"conf"`
	Subdir     string   `json:"subdir"`
	Options    string   `json:"options"` // Options.Kernel
	Restart    bool     `json:"restart"`
	Flags      []string `json:"flags"` // settings, as --name=value
	Log        string   `json:"log"`   // empty: it does not log to a file
	Host       string   `json:"host"`
	Volume     string   `json:"volume,omitempty"` // see VolumeEnv
	Cache      Cache    `json:"cache,omitzero"`

	Startup Startup `json:"-"` // Args leaves it out, because a successor needs none
}

// Args returns the arguments of a mount process in the foreground.
func (s *Spec) Args(extra ...string) []string {
	args := []string{"mount", "-f", "--conf", s.Conf, "-o", s.Options}
	if s.Restart {
		args[len(args)-1] = strings.TrimPrefix(s.Options+",restart", ",")
	}
	for _, option := range s.Cache.Options() {
		args = append(args, "-o", option)
	}
	if s.Subdir != "" {
		args = append(args, "--subdir", s.Subdir)
	}
	return slices.Concat(args, s.Flags, extra, []string{s.Mountpoint})
}

// succession completes s with what only the running process knows.
func (s *Spec) succession(state *mountstate.State) *fuse.Succession {
	s.Host, s.Volume, s.Log = sessionHost(), os.Getenv(VolumeEnv), ""
	if info, err := os.Stderr.Stat(); err == nil && info.Mode().IsRegular() {
		if path, err := os.Readlink("/proc/self/fd/2"); err == nil {
			s.Log = strings.TrimSuffix(path, " (deleted)")
		}
	}
	return &fuse.Succession{State: state, Command: append([]string{os.Args[0]}, s.Args()...),
		Reporter: []string{os.Args[0], ReportVerb, s.Conf, s.Mountpoint}, Env: proc.Environ(), Restart: s.Restart}
}

func sessionHost() string {
	host, _ := os.Hostname() // it is only shown to people
	return cmp.Or(os.Getenv(HostEnv), host)
}

// Serve mounts for a process that does nothing else, so that another one can take its place.
func Serve(ctx context.Context, e *connect.Env, spec Spec) (*Mounted, error) {
	e.ServeMetrics()
	spec.Options = withDefaults(spec.Options, auth.IdentityOf(e.Net))
	state, err := mountstate.New()
	if err != nil && spec.Restart {
		return nil, err
	}
	if err != nil {
		e.Log.Warn().Err(err).Msg("no other process can take this mount over")
		return start(ctx, e, &spec, nil)
	}
	return start(ctx, e, &spec, spec.succession(state))
}

var errUnmounted = errors.New("the volume was unmounted")

// Continue serves the mount of another process. If that still runs, all that can be checked is
// checked before it is asked to end.
func Continue(ctx context.Context, e *connect.Env, spec Spec, from *guard.Inheritance) (*Mounted, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for ctx.Err() == nil && !from.Unmounted() {
			time.Sleep(100 * time.Millisecond)
		}
		cancel(errUnmounted)
	}()
	state, err := mountstate.Open(from.State)
	if err != nil {
		return nil, err
	}
	key := auth.IdentityOf(e.Net)
	if from.Running() && key.Bind(state.Instance()) != state.Instance() {
		return nil, fmt.Errorf("%s does not hold the key with which the volume was mounted", spec.Conf)
	}
	subdir, options, err := access.MountArgs(key, spec.Subdir, []string{spec.Options})
	if err != nil {
		return nil, err
	}
	mons, err := dialMonitors(ctx, e, !from.Running())
	if err != nil {
		return nil, err
	}
	if cluster := mons.OSDMap().Cluster; cluster != state.Cluster {
		return nil, fmt.Errorf("%s is for cluster %v, and the mount is of cluster %v", spec.Conf, cluster, state.Cluster)
	}
	if err := from.Claim(); err != nil {
		return nil, err
	}
	state.Load()
	// A rank cannot tell an administrator's fence from the one that another rank is about to ask for.
	state.Fenced = state.Fenced || mons.OSDMap().IsBlocklisted(state.Instance())
	sessions := client.Resume(spec.clientConfig(e, mons), state)
	sessions.SetRootPath(subdir)
	sessions.Client().SetSlow(e.Conf.SlowOp)
	cfg := fuse.Config{Client: sessions.Client(), Mountpoint: spec.Mountpoint, Options: options,
		Log: e.Log, Wrong: e.SeededBugs(), Succession: spec.succession(state)}
	server, err := fuse.Resume(ctx, cfg, from, sessions)
	if err != nil {
		return nil, err
	}
	e.ServeMetrics()
	m := &Mounted{Point: spec.Mountpoint, Done: server.Done(), server: server, client: cfg.Client,
		mons: mons, env: e, spec: &spec, generation: state.Generation,
		dev: fmt.Sprintf("%d:%d", unix.Major(state.Dev), unix.Minor(state.Dev))}
	m.announce()
	return m, nil
}

// dialMonitors waits out an outage if patient, as a running mount would.
func dialMonitors(ctx context.Context, e *connect.Env, patient bool) (*monc.Client, error) {
	for {
		mons, err := e.DialMonitorsAs(ctx, connect.NewInstance(wire.KindClient, 0))
		refused := errors.Is(err, msgr.ErrFeatures) || errors.Is(err, msgr.ErrRefused) || msgr.AuthFailed(err)
		if err == nil || refused || !patient {
			return mons, err
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(100 * time.Millisecond):
			e.Log.Warn().Err(err).Msg("the mount waits for the monitors")
		}
	}
}
