package serverpod

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const (
	pollEvery = 2 * time.Second

	// Kubelet mounts this file into every container, from its own directory.
	kubeletFile = "/dev/termination-log"
	// idleFile keeps a server stopped while the Secret cannot be read.
	idleFile = "idle"
)

var (
	errIdle         = errors.New("this server is stopped, since servers.idle names it")
	errNewAddresses = errors.New("there is no quorum, and other servers have reported new addresses")
)

// Options describe one server.
type Options struct {
	node.Setup
	Settings  conf.Overrides
	Founder   string // the node that may create the cluster, if the Secret has no list
	Secret    string
	Selector  string // the labels of all servers' pods; empty: it replaces none
	ZoneLabel string
	StateFile string // for the readiness probe; may be empty
	Log       zerolog.Logger
}

type server struct {
	Options
	api   *kubeapi.Client
	state stateFile

	known      []string  // the monitors' addresses with which the daemons were started
	checked    time.Time // when the Secret's key and the zone were last checked
	checkedKey string    // this server's key at that time
}

// Serve sets the server up if it is new, and runs it until ctx ends.
func Serve(ctx context.Context, o Options) error {
	api, err := kubeapi.InPod()
	if err != nil {
		return err
	}
	s := &server{Options: o, api: api, state: stateFile{path: o.StateFile}}
	if o.Selector != "" {
		go rollout{api: api, selector: o.Selector, secret: o.Secret, node: o.Name, confPath: o.ConfPath(), log: o.Log}.run(ctx)
	}
	for waits := errors.New("the server is starting"); ; {
		if err := s.state.write(podState{Waits: waits.Error()}); err != nil {
			return err
		}
		err := s.prepare(ctx)
		ran := err == nil
		if ran {
			if err = s.run(ctx); !errors.Is(err, errIdle) && !errors.Is(err, errNewAddresses) {
				return err
			}
		}
		if ran || err.Error() != waits.Error() {
			o.Log.Warn().Err(err).Msg("this server does not run yet")
		}
		waits = err
		if !pause(ctx) {
			return nil
		}
	}
}

func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollEvery):
		return true
	}
}

// run runs the daemons until ctx ends, or until the Secret gives a reason to stop them.
func (s *server) run(ctx context.Context) error {
	disks, err := s.presentDisks()
	if err != nil {
		return err
	}
	running, stop := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	helpers.Go(func() { stop(s.watch(running)) })
	if s.StateFile != "" {
		helpers.Go(func() { s.serveProbes(running) })
	}
	err = node.Serve(running, node.Options{Dir: s.Dir, OSDs: disks, OSDDBs: s.OSDDBs, Settings: s.Settings,
		SecretFrom: s.SecretFrom, KubeletFile: kubeletFile})
	cause := context.Cause(running)
	stop(nil)
	helpers.Wait()
	if err != nil || ctx.Err() != nil {
		return err
	}
	return cause
}

// serveProbes judges the server for its readiness probes until ctx ends.
func (s *server) serveProbes(ctx context.Context) {
	r := readiness{settings: func() (*conf.Config, error) { return conf.Load(s.ConfPath()) }}
	defer r.disconnect()
	err := answerProbes(ctx, probeSocket(s.StateFile), func(ctx context.Context) error {
		state, err := readState(s.StateFile)
		if err != nil {
			return err
		}
		return r.check(ctx, state)
	}, s.Log)
	if err != nil {
		s.Log.Warn().Err(err).Msg("each readiness probe will fetch the maps itself")
	}
}

// presentDisks leaves out those that are not mounted, or a new OSD would fill the node's own disk. The
// server still knows those that it has had.
func (s *server) presentDisks() (present []string, _ error) {
	for _, path := range s.OSDs {
		if _, err := os.Stat(path); err != nil {
			s.Log.Error().Err(err).Msg("a disk is missing: mount it, and delete this pod")
		} else {
			present = append(present, path)
		}
	}
	if len(present) == 0 && len(s.OSDs) > 0 && !s.HasDisks() {
		return nil, fmt.Errorf("none of the disks %v is there", s.OSDs)
	}
	return present, nil
}

// watch follows the Secret while the daemons run. It returns why they must stop.
func (s *server) watch(ctx context.Context) error {
	said, state := "", podState{Pods: s.Selector}
	for running := true; running; running = pause(ctx) {
		b, err := readBoard(ctx, s.api, s.Secret)
		if err == nil {
			state.Servers = b.servers()
			err = s.follow(ctx, b)
		}
		if errors.Is(err, errIdle) || errors.Is(err, errNewAddresses) {
			return err
		}
		if err = errors.Join(err, s.state.write(state)); err != nil && err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			s.Log.Warn().Err(err).Msgf("cannot keep Secret %s up to date", s.Secret)
		}
	}
	return nil
}

func (s *server) follow(ctx context.Context, b board) error {
	if err := s.noteIdle(b); err != nil {
		return err
	}
	local, err := conf.Load(s.ConfPath())
	if err != nil {
		return err
	}
	if err := s.post(ctx, b, s.describe()); err != nil {
		return err
	}
	env, err := daemonKeyEnv(local)
	if err != nil {
		return err
	}
	unknown := func(addr string) bool {
		return !slices.Contains(s.known, addr) && !slices.Contains(local.MonAddrs, addr)
	}
	if slices.ContainsFunc(b.monitors(local.Cluster.String(), s.Name), unknown) {
		if _, err := currentMonitors(ctx, env); err != nil {
			return errNewAddresses
		}
	}
	return s.keepCurrent(ctx, b, env)
}

// daemonKeyEnv does not use the founder's admin key, which may have been revoked.
func daemonKeyEnv(local *conf.Config) (*connect.Env, error) {
	own := *local
	own.AuthKey = ""
	return connect.ToolEnv(&own)
}

// noteIdle stores whether the server is to stay stopped, and returns errIdle if so.
func (s *server) noteIdle(b board) error {
	mark := filepath.Join(s.Dir, idleFile)
	if !slices.Contains(b.idle, s.Name) {
		if err := os.Remove(mark); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if s.markedIdle() {
		return errIdle
	}
	return errors.Join(errIdle, atomicfile.Write(mark, nil, 0o644))
}

func (s *server) markedIdle() bool {
	_, err := os.Stat(filepath.Join(s.Dir, idleFile))
	return err == nil
}
