package csi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
)

const (
	sealEntry     = "seal"
	monitorsEntry = "monitors"

	publishEvery = 20 * time.Second
	publishRetry = 2 * time.Second
)

var errNewMonitors = errors.New("the monitors do not answer, and the configuration now names others")

// nodeSecret is a copy of what nodes need to use a VolumeAttachment, which may be older than the Secret and
// than the monitors' addresses. The file system keeps the seal, so that a new Secret gets the same one.
type nodeSecret struct {
	name    string
	api     *kubeapi.Client
	cluster *connect.Env
	log     zerolog.Logger

	seal   string
	stored bool // the file system has a seal
}

// openNodeSecret waits until the seal is known. A given one takes precedence, and then that of the Secret.
func openNodeSecret(ctx context.Context, o Options) (*nodeSecret, error) {
	api, err := kubeapi.InPod()
	if err != nil {
		return nil, err
	}
	s := &nodeSecret{name: o.NodeSecret, api: api, cluster: o.Cluster, log: o.Log, seal: o.SealSecret}
	for s.seal == "" {
		if err := s.findSeal(ctx); err != nil {
			o.Log.Warn().Err(err).Msg("the seal is not known yet")
			if s.monitorsChanged() || !sleep(ctx, publishRetry) {
				return nil, err
			}
		}
	}
	return s, nil
}

func (s *nodeSecret) findSeal(ctx context.Context) error {
	secret, err := s.api.Secret(ctx, s.name)
	if err != nil {
		return err
	}
	if s.seal = string(secret.Data[sealEntry]); s.seal != "" {
		return nil
	}
	seal, err := s.store(ctx, rand.Text()+rand.Text())
	if err == nil {
		s.seal = seal
	}
	return err
}

func (s *nodeSecret) store(ctx context.Context, proposed string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, publishEvery)
	defer cancel()
	seal, err := attach.New(s.cluster).KeepSeal(ctx, proposed)
	s.stored = err == nil
	return seal, err
}

// keep updates the Secret until ctx ends. It returns an error if the driver must start again.
func (s *nodeSecret) keep(ctx context.Context) error {
	for wait := time.Duration(0); sleep(ctx, wait); {
		wait = publishEvery
		if err := s.publish(ctx); errors.Is(err, errNewMonitors) {
			return err
		} else if err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msgf("cannot update Secret %s", s.name)
			wait = publishRetry
		}
	}
	return nil
}

func (s *nodeSecret) publish(ctx context.Context) error {
	secret, err := s.api.Secret(ctx, s.name)
	if err != nil {
		return err
	}
	set := func(entry, value string) error {
		if string(secret.Data[entry]) == value {
			return nil
		}
		return s.api.PatchSecret(ctx, s.name, "", map[string][]byte{entry: []byte(value)})
	}
	if err := set(sealEntry, s.seal); err != nil {
		return err
	}
	mons, err := s.cluster.DialMonitors(ctx)
	if err != nil && s.monitorsChanged() {
		return errNewMonitors
	}
	if err != nil {
		return err
	}
	defer mons.Close()
	if err := set(monitorsEntry, strings.Join(monlist.AddrsOf(mons.MonMap().Mons), "\n")); err != nil || s.stored {
		return err
	}
	_, err = s.store(ctx, s.seal)
	return err
}

func (s *nodeSecret) monitorsChanged() bool {
	now, err := conf.Load(s.cluster.Conf.Path)
	return err == nil && !slices.Equal(now.MonAddrs, s.cluster.Conf.MonAddrs)
}

// withMonitors puts the addresses in a file before those of a configuration. The file may be missing.
func withMonitors(config, path string) (string, error) {
	if path == "" {
		return config, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return config, nil
	}
	c, parseErr := conf.Parse(config)
	if err = cmp.Or(err, parseErr); err != nil {
		return "", fmt.Errorf("add the monitors of %s: %w", path, err)
	}
	current := strings.Fields(string(text))
	c.MonAddrs = append(current, slices.DeleteFunc(c.MonAddrs, func(addr string) bool { return slices.Contains(current, addr) })...)
	return c.Text(), nil
}
