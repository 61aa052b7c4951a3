// Package vfs does for a client without a mount what the kernel does for one with a mount: it
// resolves paths, checks permissions and counts references on inodes. It caches nothing, so it is as
// coherent as the client.
//
// A Session is shared. Each goroutine runs its operations in a Call (call.go, path.go).
package vfs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/session"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/shell/access"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// Session is a client that acts with the credentials that the process had when it connected, unless
// a call names others.
type Session struct {
	Client   *client.Client
	Creds    perm.Creds
	Umask    uint32
	ReadOnly bool   // by its key
	Squashed bool   // its key squashes root
	RootPath string // where its root lies in the file system

	env    *connect.Env
	mons   *monc.Client
	caller client.Caller
	root   *Node

	mu     sync.Mutex
	closed bool
	calls  sync.WaitGroup
}

// Connect opens a session whose root is subdir, or else the path of the key.
func Connect(ctx context.Context, e *connect.Env, name, subdir string) (*Session, error) {
	return connectWith(ctx, e, name, subdir, 0)
}

// ConnectServer is Connect for a server of many users. No kernel keeps its inodes cached, so it does
// that itself, with a share of the host's or cgroup's memory.
func ConnectServer(ctx context.Context, e *connect.Env, name string) (*Session, error) {
	const share, bytesPerInode, fewest, most = 16, 2 << 10, 8192, 1 << 18
	available, err := lean.Available()
	if err != nil {
		e.Log.Debug().Err(err).Msg("size the cache of inodes")
	}
	return connectWith(ctx, e, name, "", int(min(max(available/share/bytesPerInode, fewest), most)))
}

func connectWith(ctx context.Context, e *connect.Env, name, subdir string, idleInodes int) (*Session, error) {
	key := auth.IdentityOf(e.Net)
	subdir, _, err := access.MountArgs(key, subdir, nil)
	if err != nil {
		return nil, err
	}
	s := &Session{env: e, RootPath: "/" + strings.TrimLeft(subdir, "/"), Umask: processUmask(), ReadOnly: key != nil && key.ReadOnly}
	s.Squashed = key != nil && key.RootSquash
	if err := s.adoptCreds(s.Squashed); err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	config := func(mons *monc.Client) client.Config {
		c := session.Config(e, mons, host+":"+name)
		c.MaxIdle = idleInodes
		return c
	}
	if s.Client, s.mons, err = session.Dial(ctx, e, config, nil); err != nil {
		return nil, err
	}
	if err := s.Client.SetRoot(&client.Caller{Cancel: ctx.Done()}, subdir); err != nil {
		return nil, errors.Join(fmt.Errorf("root directory /%s: %w", strings.TrimLeft(subdir, "/"), err), s.Close(ctx))
	}
	s.ReadOnly = s.ReadOnly || s.Client.ReadOnly()
	s.root = NewRoot(s.Client.Root())
	return s, nil
}

func (s *Session) adoptCreds(squash bool) error {
	k := client.Caller{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), PID: uint32(os.Getpid()), Thread: true}
	creds := perm.OfThread(k.PID, k.UID, k.GID)
	if !creds.Exact { // there is no /proc
		groups, err := os.Getgroups()
		if err != nil {
			return err
		}
		for _, gid := range groups {
			creds.Groups = append(creds.Groups, uint32(gid))
		}
	}
	if squash {
		k.Squash()
		creds = creds.Squashed()
	}
	s.caller, s.Creds = k, creds
	return nil
}

// processUmask reads /proc, because umask(2) would change the mask under other goroutines.
func processUmask() uint32 {
	const usual = 0o022
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return usual
	}
	_, rest, _ := strings.Cut(string(status), "\nUmask:\t")
	digits, _, _ := strings.Cut(rest, "\n")
	mask, err := strconv.ParseUint(digits, 8, 9)
	if err != nil {
		return usual
	}
	return uint32(mask)
}

// Cluster is the id of the cluster.
func (s *Session) Cluster() wire.UUID { return s.mons.OSDMap().Cluster }

// Maps returns the latest ones.
func (s *Session) Maps() (*clustermap.OSDMap, *clustermap.FSMap) {
	return s.mons.OSDMap(), s.mons.FSMap()
}

// MonCommand sends a command to the monitors.
func (s *Session) MonCommand(ctx context.Context, words ...string) (json.RawMessage, error) {
	return connect.MonCommand(ctx, s.mons, words...)
}

// Close waits for the calls in progress, makes all changes durable and ends the session. When ctx
// ends, it fails those calls and gives up.
func (s *Session) Close(ctx context.Context) error {
	s.mu.Lock()
	closed := s.closed
	s.closed = true
	s.mu.Unlock()
	if closed {
		return fs.ErrClosed
	}
	defer s.mons.Close()
	idle := make(chan struct{})
	go func() {
		s.calls.Wait()
		close(idle)
	}()
	select {
	case <-idle:
		return s.Client.Close(ctx)
	case <-ctx.Done():
		return errors.Join(ctx.Err(), s.Client.Close(ctx))
	}
}

// admit counts a call, unless the session is closed.
func (s *Session) admit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.calls.Add(1)
	}
	return !s.closed
}
