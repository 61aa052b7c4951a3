// Package serverpod runs `capstan server` in a pod without an operator's init and join.
//
// The founder creates the cluster and stores its admin configuration in a Secret. Other servers
// join with it, and the CSI controller mounts it. A server that is set up starts without Kubernetes.
package serverpod

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const (
	tokenTTL  = 10 * time.Minute
	pollEvery = 2 * time.Second

	// Kubelet mounts this file into every container, from its own directory.
	kubeletFile = "/dev/termination-log"
)

// Options describe one server.
type Options struct {
	node.Setup
	Settings conf.Overrides
	Founder  string // the name of the server that may create the cluster
	Secret   string
	Log      zerolog.Logger
}

type server struct {
	Options
	secret *secret
	mons   []string // as last seen in this server's configuration

	checked    time.Time // when the Secret's key was last checked
	checkedKey string    // this server's key at that time
}

// Serve sets the server up if it is new, and runs it until ctx ends.
func Serve(ctx context.Context, o Options) error {
	if err := forgetCaughtUp(o.Dir); err != nil {
		return err
	}
	secret, err := openSecret(o.Secret)
	if err != nil {
		return err
	}
	s := &server{Options: o, secret: secret}
	for err := s.setUp(ctx); err != nil; err = s.setUp(ctx) {
		o.Log.Warn().Err(err).Msg("cannot set up this server yet")
		if !pause(ctx) {
			return ctx.Err()
		}
	}
	go func() {
		for running := true; running; running = pause(ctx) {
			if err := s.publish(ctx); err != nil {
				o.Log.Warn().Err(err).Msg("cannot update the Secret")
			}
			if err := s.checkAdminKey(ctx); err != nil {
				o.Log.Warn().Err(err).Msg("cannot check the key in the Secret")
			}
		}
	}()
	return node.Serve(ctx, node.Options{Dir: o.Dir, OSDs: o.OSDs, Settings: o.Settings, SecretFrom: o.SecretFrom, KubeletFile: kubeletFile})
}

func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollEvery):
		return true
	}
}

func (s *server) setUp(ctx context.Context) error {
	if err := s.Mend(ctx); err != nil {
		return err
	}
	if err := s.Unlock(ctx); err != nil {
		return err
	}
	if s.Complete() {
		return s.FollowAdvertise(ctx)
	}
	shared, err := s.secret.load(ctx)
	switch {
	case err != nil:
		return err
	case shared != nil: // also for a founder that has lost its directory
		return s.join(ctx, shared)
	case s.Name != s.Founder:
		return fmt.Errorf("the server on %s has not created the cluster", s.Founder)
	}
	_, err = node.Init(ctx, s.Setup, tokenTTL)
	return err
}

func (s *server) join(ctx context.Context, admin *conf.Config) error {
	env, err := connect.ToolEnv(admin)
	if err != nil {
		return err
	}
	token, err := auth.Admin(env.MonCommand).Token(ctx, tokenTTL, false)
	if err != nil {
		return fmt.Errorf("join the cluster of Secret %s: %w", s.Secret, err)
	}
	_, err = node.Join(ctx, s.Setup, token)
	return err
}

// publish fills an empty Secret, and keeps its list of monitors current.
func (s *server) publish(ctx context.Context) error {
	local, err := conf.Load(s.ConfPath())
	if err != nil || slices.Equal(local.MonAddrs, s.mons) {
		return err
	}
	shared, err := s.secret.load(ctx)
	switch {
	case err != nil:
	case shared == nil && local.AuthKey != "":
		local.AuthDaemonKey = ""
		err = s.secret.store(ctx, local)
	case shared == nil:
		err = errors.New("it is empty, and only the founder has the admin key")
	case shared.Cluster != local.Cluster:
		err = fmt.Errorf("it belongs to another cluster than %s", s.Dir)
	case s.mons != nil: // the list that a server starts with may be out of date
		shared.MonAddrs = local.MonAddrs
		err = s.secret.store(ctx, shared)
	}
	if err == nil {
		s.mons = local.MonAddrs
	}
	return err
}
