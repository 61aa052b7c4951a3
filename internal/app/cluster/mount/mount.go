// Package mount serves a mount in this process: the client, the FUSE server, the control socket and
// metrics.
package mount

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/session"
	"github.com/capstan-fs/capstan/internal/shell/access"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
)

// Mounted is a mount served by this process.
type Mounted struct {
	Point  string
	Done   <-chan struct{} // unmounted, by us or by somebody else
	server *fuse.Server
	client *client.Client
	mons   *monc.Client
	env    *connect.Env

	dev     string        // major:minor; empty: unknown
	control *admin.Server // nil if the socket could not be created

	spec       *Spec // nil: no other process can take over
	generation uint32
	takeovers  *takeoverListener
}

// DialClient connects a new client, with its own instance, session and caches.
func DialClient(ctx context.Context, e *connect.Env, what string) (*client.Client, *monc.Client, error) {
	return (&Spec{Mountpoint: what}).dial(ctx, e)
}

func (s *Spec) dial(ctx context.Context, e *connect.Env) (*client.Client, *monc.Client, error) {
	return session.Dial(ctx, e, func(mons *monc.Client) client.Config { return s.clientConfig(e, mons) }, func(mons *monc.Client) string {
		return "the monitors say: " + health.StatusOf(mons.OSDMap(), mons.FSMap()).Health + "; "
	})
}

// Start dials the cluster, opens a session and mounts it at dir. Options are those of -o.
func Start(ctx context.Context, e *connect.Env, dir string, options ...string) (*Mounted, error) {
	return start(ctx, e, &Spec{Mountpoint: dir, Options: strings.Join(options, ",")}, nil)
}

func start(ctx context.Context, e *connect.Env, spec *Spec, succession *fuse.Succession) (*Mounted, error) {
	dir := spec.Mountpoint
	if err := spec.CheckHost(); err != nil {
		return nil, err
	}
	if limit := spec.Startup.Timeout; limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, fmt.Errorf("gave up after mount_timeout=%v", limit))
		defer cancel()
	}
	if spec.Startup.Wait {
		if err := awaitMonitors(ctx, e); err != nil {
			return nil, err
		}
	}
	// A restarted pod finds the dead mount of its previous run.
	if cleared, err := localmount.ClearDead(dir); err != nil {
		return nil, err
	} else if cleared {
		e.Log.Info().Str("mountpoint", dir).Msg("detached a mount whose process is gone")
	}
	subdir, options, err := access.MountArgs(auth.IdentityOf(e.Net), spec.Subdir, []string{spec.Options})
	if err != nil {
		return nil, err
	}
	cl, mons, err := spec.dial(ctx, e)
	if err != nil {
		return nil, err
	}
	if subdir != "" {
		if err := cl.SetRoot(callerOf(ctx), subdir); err != nil {
			_ = cl.Close(ctx)
			mons.Close()
			return nil, fmt.Errorf("sub-directory /%s of the volume: %w", subdir, err)
		}
	}
	if cl.ReadOnly() {
		options = append(options, "ro")
	}
	if succession != nil {
		succession.State.Cluster = mons.OSDMap().Cluster
	}
	s, err := spec.mount(ctx, fuse.Config{Client: cl, Mountpoint: dir, Options: options, Log: e.Log, Wrong: e.SeededBugs(), Succession: succession})
	if err != nil {
		_ = cl.Close(ctx)
		mons.Close()
		return nil, err
	}
	m := &Mounted{Point: dir, Done: s.Done(), server: s, client: cl, mons: mons, env: e}
	if at, err := localmount.At(dir); err == nil && at != nil {
		m.dev = at.Dev
	}
	if succession != nil {
		m.spec = spec
	}
	m.announce()
	return m, nil
}

// announce starts the services beside the mount. It works without them.
func (m *Mounted) announce() {
	log := m.env.Log.With().Str("mountpoint", m.Point).Logger()
	m.env.Metrics.Add("mount:"+m.Point, mountMetrics(m.client, m.server))
	if m.dev != "" {
		go m.watchLocalLocks(log)
	}
	var err error
	if m.control, err = m.serveControl(); err != nil {
		log.Warn().Err(err).Msg("no control socket: `capstan sync` will not find this mount")
	} else if m.spec != nil {
		if m.takeovers, err = m.serveTakeovers(); err != nil {
			log.Warn().Err(err).Msg("no other process can take this mount over")
		}
	}
}

// Unmount unmounts, flushes all writes and closes the session. A busy mount is detached, and its
// open files fail from then on. That is not an error: note reports it and names the users.
func (m *Mounted) Unmount(ctx context.Context) (note string, err error) {
	stopping := m.server.NoRestart()
	if m.takeovers != nil {
		stopping = errors.Join(stopping, m.takeovers.Close())
	}
	if err = m.server.Unmount(); errors.Is(err, fuse.ErrDetached) {
		err, note = nil, fmt.Sprintf("%s leads to another file system, which stays: what is open on this mount fails from now on", m.Point)
	} else if err != nil {
		used := localmount.UsedBy(m.Point)
		if derr := m.server.Detach(); derr == nil {
			err, note = nil, fmt.Sprintf("%s was busy%s: it is detached, and what is open there fails from now on", m.Point, used)
		}
	}
	m.env.Metrics.Remove("mount:" + m.Point)
	m.control.Close()
	ctx, cancel := m.client.WhileFlushing(ctx)
	defer cancel()
	err = errors.Join(err, stopping, m.client.Close(ctx))
	m.mons.Close()
	return note, err
}

// callerOf returns this process as a caller whose requests are interrupted when ctx ends.
func callerOf(ctx context.Context) *client.Caller {
	return &client.Caller{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), Cancel: ctx.Done(), Killed: func(uint32) bool { return true }}
}
