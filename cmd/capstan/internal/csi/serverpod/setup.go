package serverpod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
)

const tokenTTL = 10 * time.Minute

// prepare returns nil once the daemons can be started. It is repeated until then.
func (s *server) prepare(ctx context.Context) error {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return err
	}
	lock, err := datadir.Lock(s.Dir)
	if err != nil {
		return fmt.Errorf("waiting for the previous pod of this node: %w", err)
	}
	if err := lock.Close(); err != nil {
		return err
	}
	if err := s.Mend(ctx); err != nil {
		return err
	}
	if err := s.Unlock(ctx); err != nil {
		return err
	}
	b, boardErr := readBoard(ctx, s.api, s.Secret)
	if boardErr == nil {
		if err := s.noteIdle(b); err != nil {
			return err
		}
		boardErr = s.post(ctx, b, s.describe())
	}
	switch {
	case s.markedIdle():
		return errIdle
	case s.Complete():
		return s.followAddresses(ctx)
	case boardErr != nil:
		return boardErr
	case b.admin != nil: // also for a founder that has lost its directory
		return s.join(ctx, b.admin)
	}
	return s.found(ctx)
}

// describe returns this node's report.
func (s *server) describe() report {
	if !s.Complete() {
		if err := s.CheckBlank(); err != nil {
			return report{Problem: err.Error()}
		}
		return report{Blank: true}
	}
	self, err := s.Identify()
	if err != nil {
		return report{Problem: err.Error()}
	}
	return report{Cluster: self.Cluster.String(), Server: self.Name, Monitor: self.Monitor}
}

// post puts this node's report into the Secret, unless it is there.
func (s *server) post(ctx context.Context, b board, r report) error {
	if b.reports[s.Name] == r {
		return nil
	}
	return s.postAt(ctx, "", r)
}

func (s *server) postAt(ctx context.Context, version string, r report) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return s.api.PatchSecret(ctx, s.Secret, version, map[string][]byte{reportPrefix + s.Name: text})
}

// followAddresses gives the server its node's address, and the addresses of the other monitors. A change of
// its own waits for a quorum in vain if all have changed, and meanwhile the others report theirs.
func (s *server) followAddresses(ctx context.Context) error {
	if err := s.learnMonitors(ctx); err != nil {
		return err
	}
	if err := s.FollowAdvertise(ctx); err != nil {
		return err
	}
	return s.learnMonitors(ctx)
}

func (s *server) learnMonitors(ctx context.Context) error {
	local, err := conf.Load(s.ConfPath())
	if err != nil {
		return err
	}
	s.known = slices.Clone(local.MonAddrs)
	b, err := readBoard(ctx, s.api, s.Secret)
	if err != nil {
		s.Log.Warn().Err(err).Msg("starting with the monitors that this server knows")
		return nil
	}
	added := slices.DeleteFunc(b.monitors(local.Cluster.String(), s.Name), func(addr string) bool { return slices.Contains(s.known, addr) })
	if len(added) == 0 {
		return nil
	}
	s.known = append(added, s.known...)
	local.MonAddrs = s.known
	return local.Update("mon_addrs")
}

// found creates the cluster. Of two nodes that both take themselves for the first, only one can make the
// conditional change that comes before.
func (s *server) found(ctx context.Context) error {
	b, err := readBoard(ctx, s.api, s.Secret)
	if err != nil {
		return err
	}
	if b.admin != nil {
		return s.join(ctx, b.admin)
	}
	if err := b.checkFounder(s.Name, s.Founder); err != nil {
		return err
	}
	if err := s.postAt(ctx, b.version, report{Problem: "it is creating a cluster"}); err != nil {
		return err
	}
	_, err = node.Init(ctx, s.Setup, tokenTTL)
	return err
}

func (s *server) join(ctx context.Context, admin *conf.Config) error {
	if _, err := s.presentDisks(); err != nil {
		return err
	}
	env, err := connect.ToolEnv(admin)
	if err != nil {
		return err
	}
	former, err := formerServer(ctx, env, s.Name)
	if err != nil {
		return fmt.Errorf("join the cluster of Secret %s: %w", s.Secret, err)
	}
	keys := auth.Admin(env.MonCommand)
	token, err := keys.Token(ctx, tokenTTL, false)
	if err != nil {
		return fmt.Errorf("join the cluster of Secret %s: %w", s.Secret, err)
	}
	// The server adds its disks when it starts. They may have OSDs of this cluster, which a join refuses.
	setup := s.Setup
	setup.OSDs, setup.OSDDBs = nil, nil
	if former != nil {
		if len(s.OSDs) > 0 || len(former.Disks) > 1 {
			former.Disks = nil
		}
		setup.Succeeds = former
	}
	if _, err := node.Join(ctx, setup, token); err != nil || former == nil {
		return err
	}
	s.Log.Warn().Str("server", former.Name).Msg("this node was blank, and has taken the place of its former server")
	if self, err := s.Identify(); err != nil || self.Key == former.Key { // the latter after an interrupted join
		return err
	}
	if err := keys.Revoke(ctx, former.Key); err != nil {
		s.Log.Warn().Err(err).Msgf("run `capstan auth revoke %s`", printable.Word(former.Key))
	}
	return nil
}

// formerServer returns the server that has a blank node's name, or nil. Node names are unique, so it is gone.
func formerServer(ctx context.Context, env *connect.Env, name string) (*mon.Server, error) {
	cluster, err := maintain.Dial(ctx, env, time.Now())
	if err != nil {
		return nil, err
	}
	defer cluster.Close()
	rows, err := cluster.Servers(ctx)
	i := slices.IndexFunc(rows, func(r mon.ServerRow) bool { return r.Name == name })
	if err != nil || i < 0 {
		return nil, err
	}
	if state, _ := health.AskMon(ctx, env, rows[i].Addr); rows[i].OSDsUp > 0 || state != health.MonSilent {
		return nil, errors.New("a server with this node's name still runs at " + rows[i].Addr)
	}
	return &rows[i].Server, nil
}
