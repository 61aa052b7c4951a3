package volume

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// idleTime ends an unused session. If its process died, others would wait for its caps.
	idleTime     = time.Second
	dialTimeout  = 30 * time.Second
	closeTimeout = 10 * time.Second
)

// Manager administers the volumes of one cluster. Its methods may be called concurrently.
type Manager struct {
	env    *connect.Env
	idle   *time.Timer
	clones singleflight.Group // by the new volume

	mu     sync.Mutex
	users  int
	client *client.Client // nil while idle
	mons   *monc.Client
}

// NewManager returns a manager that connects when it is used.
func NewManager(env *connect.Env) *Manager {
	m := &Manager{env: env}
	m.idle = time.AfterFunc(idleTime, func() {
		if err := m.Close(); err != nil {
			env.Log.Warn().Err(err).Msg("close the session of the volume manager")
		}
	})
	return m
}

// Close ends the session, unless a call is using it. A later call opens another.
func (m *Manager) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.client == nil || m.users > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := m.client.Close(ctx)
	m.mons.Close()
	m.client, m.mons = nil, nil
	return err
}

func (m *Manager) withTree(ctx context.Context, f func(*tree) error) error {
	t, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	defer m.release()
	defer t.close()
	if err = f(t); err != nil && ctx.Err() != nil && !errors.Is(err, ErrCloning) {
		return fmt.Errorf("the cluster has not answered: %w", context.Cause(ctx))
	}
	return err
}

func (m *Manager) acquire(ctx context.Context) (_ *tree, err error) {
	if id := auth.IdentityOf(m.env.Net); id != nil && id.Role == wire.RoleClient {
		return nil, fmt.Errorf("permission denied: client key %q cannot manage volumes: "+
			"that takes a key with the role admin", id.Name)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.client == nil {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		if m.client, m.mons, err = mount.DialClient(ctx, m.env, "volume manager"); err != nil {
			return nil, err
		}
	}
	m.users++
	return &tree{Client: m.client, mons: m.mons, ctx: ctx}, nil
}

func (m *Manager) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users--
	m.idle.Reset(idleTime)
}
